// The connection to one node: its URL, its socket's state, and when to retry.
//
//        +--> waiting --retryAt--> connecting --open--> open --silent, closed--+
//        |                             |                                       |
//        +-----------------------------+---------- failed -------<-------------+
//
//   parked: another address of the same node has an open socket; waits until that one closes.
//
// Leaders and terms are handled in link.ts.

/** A node at one address. Times are milliseconds of a monotonic clock. */
export interface Peer {
  /** HTTP address, without a trailing slash. */
  readonly url: string;
  /** The node's name. Empty until its first welcome. */
  node: string;
  /**
   * From its last welcome: the other node that leads (or empty), the term, whether it relays for
   * that node, and the time.
   */
  follows: string;
  term: number;
  relays: boolean;
  welcomedAt: number;
  phase: 'waiting' | 'connecting' | 'open' | 'parked';
  /**
   * The time of its last message. For `connecting`, the start of the attempt; for `waiting`, the
   * time of the next one.
   */
  at: number;
  /** End of the grace period after the tab was suspended. At or before `at` if there is none. */
  graceUntil: number;
  /** Failed attempts since the node's last welcome. */
  failures: number;
  /** Its silence timeout, in ms. It grows after the node has timed out. */
  silenceMsMax: number;
  /**
   * When it last timed out, and when a message last arrived later than the normal timeout.
   * -Infinity if never.
   */
  timedOutAt: number;
  lateAt: number;
}

/** Silence timeout of an open socket, in ms. Three heartbeats of 200 ms may be lost or late. */
export const SILENCE_MS_MAX = 700;
/** Maximum silence timeout on a slow link, in ms: the time for 32 kB at 50 kbit/s. */
export const SLOW_SILENCE_MS_MAX = 5_600;
/** How long a link counts as slow after a late message, in ms. */
export const SLOW_MS = 60_000;

/** Minimum backoff before reconnecting, in ms. With jitter, the first pause is 150 to 300 ms. */
export const RETRY_MS_MIN = 300;
/**
 * Maximum backoff, in ms. A node that is down for a day gets 17,280 attempts, which is cheap enough
 * to never give up.
 */
export const RETRY_MS_MAX = 5_000;

/** Creates a peer that is due to connect at once. */
export function peerAt(url: string, now: number): Peer {
  return {
    url,
    node: '',
    follows: '',
    term: 0,
    relays: false,
    welcomedAt: now,
    phase: 'waiting',
    at: now,
    graceUntil: now,
    failures: 0,
    silenceMsMax: SILENCE_MS_MAX,
    timedOutAt: -Infinity,
    lateAt: -Infinity,
  };
}

/** Records a message from a peer whose socket is open. */
export function markHeard(peer: Peer, now: number): void {
  // A delay caused by a suspended tab does not count as late.
  if (now - peer.at >= SILENCE_MS_MAX && peer.graceUntil <= peer.at) peer.lateAt = now;
  if (!isSlow(peer, now) && now - peer.timedOutAt >= SLOW_MS) peer.silenceMsMax = SILENCE_MS_MAX;
  Object.assign(peer, { at: now, graceUntil: now });
}

/**
 * Records a silence timeout. A node that has sent a welcome may be on a slow link, so its timeout
 * doubles.
 */
export function markSilent(peer: Peer, now: number): void {
  if (peer.node === '') return;
  peer.silenceMsMax = Math.min(SLOW_SILENCE_MS_MAX, peer.silenceMsMax * 2);
  peer.timedOutAt = now;
}

/** Checks whether the peer's messages have recently arrived late. */
export function isSlow(peer: Peer, now: number): boolean {
  return now - peer.lateAt < SLOW_MS;
}

/**
 * Returns the backoff in ms after `failures` failures (from 1). It doubles up to RETRY_MS_MAX.
 * `random` (0 to 1) removes up to half as jitter, so that a lab's browsers do not all reconnect to
 * a returning node at once.
 */
export function retryPause(failures: number, random: number): number {
  // 2^5 x 300 ms is already beyond the longest pause; the exponent is bounded so that it never
  // overflows.
  const doubled = RETRY_MS_MIN * 2 ** Math.min(failures - 1, 5);
  return Math.min(RETRY_MS_MAX, doubled) * (0.5 + 0.5 * random);
}

/**
 * Normalizes a URL for comparison, keeping the path for a node behind a reverse proxy. Returns
 * undefined if it is not an HTTP URL.
 */
export function baseOf(url: string): string | undefined {
  try {
    const { protocol, origin, pathname } = new URL(url);
    return protocol === 'http:' || protocol === 'https:'
      ? origin + pathname.replace(/\/+$/, '')
      : undefined;
  } catch {
    return undefined;
  }
}
