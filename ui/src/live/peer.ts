// One node as the page sees it: its address, its socket's state, and when to try again.
//
//        +--> waiting --retryAt--> connecting --open--> open --silent, closed--+
//        |                             |                                       |
//        +-----------------------------+---------- failed -------<-------------+
//
//   parked: another address of the same node has an open socket; waits until that one closes.
//
// It knows nothing of leaders and terms: that is link.ts.

/** A node at one address. Times are milliseconds of a monotonic clock. */
export interface Peer {
  /** HTTP address, without a trailing slash. */
  readonly url: string;
  /** The node's name; empty until it has said so. */
  node: string;
  /** What its welcome said: the other node that leads (or empty), in which term, whether it tells in that one's place; and when. */
  follows: string;
  term: number;
  relays: boolean;
  namedAt: number;
  phase: 'waiting' | 'connecting' | 'open' | 'parked';
  /** When it was last heard; for `connecting`, when that began; for `waiting`, when to try again. */
  at: number;
  /** Until when its silence is forgiven, because the page itself slept; at or before `at` if it is not. */
  graceUntil: number;
  /** Attempts since the node last welcomed the page. */
  failures: number;
  /** How long it may be silent, in ms: longer once it had been given up, and then went on. */
  silenceMsMax: number;
  /** When it was last given up for its silence, and when words last came after a longer one than the shortest limit; -Infinity if never. */
  givenUpAt: number;
  lateAt: number;
}

/** Longest silence of an open socket, in ms: three heartbeats of 200 ms may be lost or late, the fourth is not waited for. */
export const SILENCE_MS_MAX = 700;
/** The same of a node behind a slow link, which was given up and welcomed the page again: 32 kB take so long at 50 kbit/s. */
export const SLOW_SILENCE_MS_MAX = 5_600;
/** For how long a link counts as slow after words that came late, in ms. */
export const SLOW_MS = 60_000;

/** Shortest and longest pause before a socket is opened again, in ms. The first pause is 150 to 300 ms after jitter. */
export const RETRY_MS_MIN = 300;
/** A node that is down for a day is asked 17,280 times: cheap, and never given up. */
export const RETRY_MS_MAX = 5_000;

/** A peer that is due at once. */
export function peerAt(url: string, now: number): Peer {
  return {
    url,
    node: '',
    follows: '',
    term: 0,
    relays: false,
    namedAt: now,
    phase: 'waiting',
    at: now,
    graceUntil: now,
    failures: 0,
    silenceMsMax: SILENCE_MS_MAX,
    givenUpAt: -Infinity,
    lateAt: -Infinity,
  };
}

/** Words came from a peer whose socket is open. */
export function heard(peer: Peer, now: number): void {
  // Who slept has not waited.
  if (now - peer.at >= SILENCE_MS_MAX && peer.graceUntil <= peer.at) peer.lateAt = now;
  if (!isSlow(peer, now) && now - peer.givenUpAt >= SLOW_MS) peer.silenceMsMax = SILENCE_MS_MAX;
  Object.assign(peer, { at: now, graceUntil: now });
}

/** Its socket was silent for too long. A node that has welcomed the page may be behind a slow link, and gets more time. */
export function fellSilent(peer: Peer, now: number): void {
  if (peer.node === '') return;
  peer.silenceMsMax = Math.min(SLOW_SILENCE_MS_MAX, peer.silenceMsMax * 2);
  peer.givenUpAt = now;
}

/** Whether its words come late. */
export function isSlow(peer: Peer, now: number): boolean {
  return now - peer.lateAt < SLOW_MS;
}

/**
 * The pause before attempt number `failures` (from 1), in ms: doubles up to RETRY_MS_MAX; `random` (0 to 1) takes off up to half, so
 * that the pages of a lab do not knock at a returning node in step.
 */
export function retryPause(failures: number, random: number): number {
  // 2^5 x 300 ms is already beyond the longest pause; the exponent is bounded so that it never overflows.
  const doubled = RETRY_MS_MIN * 2 ** Math.min(failures - 1, 5);
  return Math.min(RETRY_MS_MAX, doubled) * (0.5 + 0.5 * random);
}

/** An address as it is compared: with its path, for a node behind a reverse proxy; undefined if it is no HTTP address. */
export function baseOf(url: string): string | undefined {
  try {
    const { protocol, origin, pathname } = new URL(url);
    return protocol === 'http:' || protocol === 'https:' ? origin + pathname.replace(/\/+$/, '') : undefined;
  } catch {
    return undefined;
  }
}
