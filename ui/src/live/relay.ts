// Which follower is asked to tell what a leader would that the page cannot reach, and when. Pure.

import type { Peer } from './peer';

/** How long the page tries a leader itself after a follower has named it, in ms: two round trips of a far link, and a third of the time for a first value. */
export const DIRECT_MS = 500;
/** The same of a leader that the page has just lost, in ms: it is more likely slow, or dead, which a follower knows after two seconds. */
export const DOUBT_MS = 2_500;
/** How long a follower has to begin before another is asked, in ms: one that is cut off, or of version 0.1, never does. */
export const BEGIN_MS = 1_000;

export class Relay {
  /** Address of the one that is asked; empty if none is. */
  url = '';
  private askedAt = -Infinity;
  private lost = { node: '', at: 0 };

  /** The page has stopped hearing this leader. */
  lose(node: string, at: number): void {
    this.lost = { node, at };
  }

  /** Who is asked next, and when: somebody that names a leader of a later term than `term`. */
  next(peers: Iterable<Peer>, term: number): { peer: Peer; at: number } | undefined {
    const able = [...peers].filter((peer) => peer.phase === 'open' && peer.follows !== '' && peer.term > term && peer.url !== this.url);
    const [peer] = able.sort((a, b) => b.term - a.term || a.namedAt - b.namedAt);
    if (!peer) return undefined;
    return {
      peer,
      at: Math.max(peer.namedAt + DIRECT_MS, this.askedAt + BEGIN_MS, peer.follows === this.lost.node ? this.lost.at + DOUBT_MS : 0),
    };
  }

  /** It is the last to be asked again. */
  ask(peer: Peer, now: number): void {
    [this.url, this.askedAt, peer.namedAt] = [peer.url, now, now];
  }
}
