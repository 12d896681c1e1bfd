// The state of the connection to the cluster, for display.

/** An election takes half a second. An outage longer than five elections has another cause. */
export const ELECTION_MS_MAX = 3_000;

/** A leader change that is reported to the operator. */
export interface LeaderChange {
  from: string;
  to: string;
  term: number;
  /** Time from the old leader's last message to its successor's first data, in ms. */
  outageMs: number;
  at: number;
}

export interface LinkView {
  phase: 'connecting' | 'live' | 'lost';
  /** The leader, or the last leader if it is lost. Empty before the first. */
  node: string;
  /** The follower that relays the leader's data. Empty for a direct connection. */
  via: string;
  /** URL of the node that sends the data. Empty if there is none. */
  url: string;
  term: number;
  /**
   * Time since the leader's last message (live), or time without a leader (lost, connecting), in
   * ms.
   */
  sinceMs: number;
  /** Number of nodes that respond, and number of known nodes. */
  reachable: number;
  known: number;
  /** URLs of the responding nodes, starting with the one that served the UI. */
  urls: readonly string[];
  /**
   * Whether several nodes are known, each was tried more than once, and only one has ever
   * responded.
   */
  isOnlyReachable?: boolean;
  /** Whether the leader is alive but its messages arrive late. */
  isSlow: boolean;
  /** The name or URL of the node that served the UI, if it is not responding. Otherwise empty. */
  originDown: string;
  /** The URL of a node that has reported its removal since the leader's last message. */
  removedUrl?: string;
  switched: LeaderChange | undefined;
}
