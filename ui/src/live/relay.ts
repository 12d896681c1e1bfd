// Chooses which follower should relay the data of an unreachable leader, and when to ask it. This
// module does no I/O.

import type { Peer } from './peer';

/**
 * How long to try a leader directly after a follower has reported it, in ms. This allows for two
 * long-distance round trips, and is a third of the time budget for showing the first value.
 */
export const DIRECT_MS = 500;
/**
 * Like `DIRECT_MS`, for a leader that was just lost. It is probably slow or dead, and a follower
 * detects its death after two seconds.
 */
export const LOST_LEADER_MS = 2_500;
/**
 * How long a follower has to start relaying before another is asked, in ms. A partitioned follower,
 * or one of version 0.1, never starts.
 */
export const BEGIN_MS = 1_000;

export class Relay {
  /** URL of the follower that was asked to relay. Empty if there is none. */
  url = '';
  private requestedAt = -Infinity;
  private lost = { node: '', at: 0 };

  /** Records that this leader was lost. */
  lose(node: string, at: number): void {
    this.lost = { node, at };
  }

  /**
   * Returns the next follower to ask, and when. It must report a leader of a later term than
   * `term`.
   */
  next(peers: Iterable<Peer>, term: number): { peer: Peer; at: number } | undefined {
    const candidates = [...peers].filter(
      (peer) =>
        peer.phase === 'open' && peer.follows !== '' && peer.term > term && peer.url !== this.url,
    );
    const [peer] = candidates.sort((a, b) => b.term - a.term || a.welcomedAt - b.welcomedAt);
    if (!peer) return undefined;
    return {
      peer,
      at: Math.max(
        peer.welcomedAt + DIRECT_MS,
        this.requestedAt + BEGIN_MS,
        peer.follows === this.lost.node ? this.lost.at + LOST_LEADER_MS : 0,
      ),
    };
  }

  /** Records the request, and moves the peer to the end of the queue. */
  request(peer: Peer, now: number): void {
    [this.url, this.requestedAt, peer.welcomedAt] = [peer.url, now, now];
  }
}
