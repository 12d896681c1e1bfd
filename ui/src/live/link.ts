// Decides which node's data to accept, and when to open or close sockets. This module does no I/O.
// Its inputs are time, messages and random numbers, and its outputs are effects.
//
// The UI keeps one socket to every node. Only the leader sends data and the others send heartbeats,
// so when the leader dies, a socket to its successor is already open.
//
//   connecting --data of a leader--> live --socket closed, silent, stepped down--------> lost
//                                      ^                                                   |
//                                      +-------------- data of a leader ------------------+
//
// Rules:
//  - Data from the highest term wins. Older data is dropped, so a frozen leader that resumes cannot
//    change the display.
//  - Only a leader's term counts. A partitioned candidate with a higher term must not displace the
//    leader.
//  - If followers report a leader that the UI cannot reach, one of them relays its data until it is
//    reachable.
//  - A slow link is not a dead node. If a node times out after it has sent a welcome, its timeout
//    doubles.
//  - When no node responds, the term is forgotten, because a reinitialized site starts again at
//    term 1.

import type { LinkView, LeaderChange } from './link-view';
import { baseOf, markSilent, markHeard, isSlow, type Peer, peerAt, retryPause } from './peer';
import { Relay } from './relay';

/**
 * Connect timeout, in ms: two round trips of 250 ms, doubled twice. A dead address must not block a
 * slot. A slow node gets longer.
 */
export const CONNECT_MS_MAX = 2_000;
/**
 * A timer that is this late, in ms, means that the tab was suspended and not that the nodes were
 * silent. The value allows for one heartbeat interval plus a slow frame.
 */
export const SUSPENDED_MS = 250;
/** Grace period after such a suspension, in ms: one heartbeat plus scheduling delay. */
export const GRACE_MS = 300;
/**
 * Maximum number of sockets: seven nodes, plus the origin's address if it is not an advertised one.
 */
export const PEERS_MAX = 8;

/** The part of a message that affects the link. */
export type LinkMessage =
  | {
      kind: 'welcome';
      node: string;
      isLeader: boolean;
      leader: string;
      relays: boolean;
      term: number;
      peers: readonly string[];
    }
  /** Data that carries a term: snapshots and frames. */
  | { kind: 'data'; term: number }
  /** Data without a term, such as commands and the cluster status. */
  | { kind: 'event' }
  | { kind: 'heartbeat' };

/** An action for `Sockets` to perform. `resubscribe` resends the subscription to all nodes. */
export type Effect =
  | { do: 'open' | 'close'; url: string }
  | { do: 'remember'; urls: readonly string[] }
  | { do: 'resubscribe' };

interface Leader {
  url: string;
  node: string;
  /** The follower at `url`, if that is not the leader itself. */
  via: string;
  term: number;
  /** Whether its data has started to arrive. */
  live: boolean;
  /** Whether the UI switched from a relay to a direct connection, without an outage. */
  isSeamless: boolean;
}

export class Link {
  private readonly peers = new Map<string, Peer>();
  private readonly relay = new Relay();
  private readonly base: string;
  private leader: Leader | undefined;
  private lastLeader: { node: string; term: number; at: number } | undefined;
  private termMax = 0;
  private switched: LeaderChange | undefined;
  private startedAt = 0;

  constructor(
    base: string,
    private readonly savedPeers: readonly string[],
    private readonly random: () => number,
  ) {
    this.base = baseOf(base) ?? base;
  }

  /** Opens the first sockets: to the origin node, and to the nodes saved from an earlier visit. */
  start(now: number): Effect[] {
    this.startedAt = now;
    this.addPeers([this.base, ...this.savedPeers], now);
    return this.handleTimeout(now);
  }

  /** Handles the opening of the socket to `url`. */
  handleOpen(url: string, now: number): void {
    const peer = this.peers.get(url);
    if (peer?.phase === 'connecting') Object.assign(peer, { phase: 'open', at: now });
  }

  /** Handles a socket that has closed or failed to open. */
  handleClose(url: string, now: number): Effect[] {
    const peer = this.peers.get(url);
    if (!peer || (peer.phase !== 'open' && peer.phase !== 'connecting')) return [];
    this.disconnect(peer, now);
    return this.handleTimeout(now);
  }

  /**
   * Handles a message. `accept` is true if it comes from the leader, so that its content may be
   * displayed.
   */
  handleMessage(
    url: string,
    message: LinkMessage,
    now: number,
  ): { accept: boolean; effects: Effect[] } {
    const peer = this.peers.get(url);
    if (peer?.phase !== 'open') return { accept: false, effects: [] };
    markHeard(peer, now);
    switch (message.kind) {
      case 'welcome': {
        const effects = this.welcome(peer, message, now);
        return { accept: this.leader?.url === url, effects };
      }
      case 'data':
        return { accept: this.data(peer, message.term, now), effects: [] };
      case 'event':
      case 'heartbeat':
        return { accept: this.leader?.url === url, effects: [] };
    }
  }

  /**
   * Resets all sockets and starts again with the known nodes. This does not count as a node failure
   * or a loss of the leader.
   */
  handleRestart(now: number): void {
    for (const url of this.peers.keys()) this.peers.set(url, peerAt(url, now));
    this.leader = this.lastLeader = this.switched = undefined;
    [this.termMax, this.startedAt, this.relay.url] = [0, now, ''];
  }

  /**
   * Retries all waiting nodes at once. Call when the tab becomes visible or the network comes back.
   */
  handleWake(now: number): Effect[] {
    for (const peer of this.peers.values()) {
      if (peer.phase === 'waiting') peer.at = now;
    }
    return this.handleTimeout(now);
  }

  /** Closes the sockets that have timed out, and opens those that are due. */
  handleTimeout(now: number): Effect[] {
    this.grantGrace(now);
    const effects: Effect[] = [];
    for (const peer of this.peers.values()) {
      if (
        (peer.phase === 'open' || peer.phase === 'connecting') &&
        now >= (dueAt(peer) ?? Infinity)
      ) {
        if (peer.phase === 'open') markSilent(peer, now);
        this.disconnect(peer, now);
        effects.push({ do: 'close', url: peer.url });
      }
    }
    for (const peer of this.peers.values()) {
      if (peer.phase !== 'waiting' || peer.at > now) continue;
      Object.assign(peer, { phase: 'connecting', at: now });
      effects.push({ do: 'open', url: peer.url });
    }
    const next = this.nextRelay();
    if (next && next.at <= now) {
      this.relay.request(next.peer, now);
      effects.push({ do: 'resubscribe' });
    }
    return effects;
  }

  /** Checks whether the node at `url` should relay the leader's data. */
  isRelay(url: string): boolean {
    return this.relay.url === url;
  }

  /** Returns when `handleTimeout` is next due, or undefined if nothing is scheduled. */
  pollTimeout(): number | undefined {
    let due = this.nextRelay()?.at;
    for (const peer of this.peers.values()) {
      const at = dueAt(peer);
      if (at !== undefined && (due === undefined || at < due)) due = at;
    }
    return due;
  }

  /** Dismisses the report of the last leader change. */
  dismissSwitch(): void {
    this.switched = undefined;
  }

  view(now: number): LinkView {
    const open = [...this.peers.values()].filter(
      (peer) => peer.phase === 'open' && peer.node !== '',
    );
    const phase = this.leader?.live ? 'live' : this.lastLeader ? 'lost' : 'connecting';
    const leaderPeer = this.leader && this.peers.get(this.leader.url);
    const unreached = [...this.peers.values()].filter(
      (peer) => peer.node === '' && peer.failures > 1,
    );
    return {
      phase,
      node: this.leader?.node ?? this.lastLeader?.node ?? '',
      via: this.leader?.via ?? '',
      url: this.leader?.url ?? '',
      term: this.leader?.term ?? this.lastLeader?.term ?? 0,
      sinceMs: Math.max(
        0,
        now - ((phase === 'live' ? leaderPeer?.at : this.lastLeader?.at) ?? this.startedAt),
      ),
      reachable: open.length,
      known: [...this.peers.values()].filter((peer) => peer.phase !== 'parked').length,
      urls: open
        .map((peer) => peer.url)
        .sort((a, b) => Number(b === this.base) - Number(a === this.base)),
      isOnlyReachable: unreached.length > 0 && unreached.length === this.peers.size - 1,
      isSlow: leaderPeer !== undefined && isSlow(leaderPeer, now),
      originDown: this.originDown(),
      switched: this.switched,
    };
  }

  private welcome(peer: Peer, message: LinkMessage & { kind: 'welcome' }, now: number): Effect[] {
    peer.failures = 0;
    Object.assign(peer, {
      node: message.node,
      follows: message.isLeader ? '' : message.leader,
      term: message.term,
      relays: message.relays,
      welcomedAt: now,
    } satisfies Partial<Peer>);
    const duplicate = [...this.peers.values()].find(
      (other) => other !== peer && other.phase === 'open' && other.node === message.node,
    );
    if (duplicate) {
      peer.phase = 'parked';
      return [{ do: 'close', url: peer.url }];
    }
    // The remote view lists no peers, and relays without being asked.
    if (
      message.isLeader ||
      (message.relays && (this.isRelay(peer.url) || message.peers.length === 0))
    )
      this.follow(peer, message.term, now);
    else if (this.leader?.url === peer.url) this.loseLeader(now);

    const listed = message.peers.flatMap((url) => baseOf(url) ?? []);
    const effects: Effect[] = [];
    if (this.leader?.url === peer.url && this.relay.url !== '' && !this.isRelay(peer.url)) {
      this.relay.url = '';
      effects.push({ do: 'resubscribe' });
    }
    if (this.leader?.url === peer.url && listed.length > 0) {
      effects.push(...this.forgetAllBut(listed), { do: 'remember', urls: listed });
    }
    this.addPeers(listed, now);
    return [...effects, ...this.handleTimeout(now)];
  }

  /** Handles data of `term` from `peer`, and returns whether it may be displayed. */
  private data(peer: Peer, term: number, now: number): boolean {
    if (!peer.relays && (this.leader?.url !== peer.url || term > this.leader.term))
      this.follow(peer, term, now);
    const leader = this.leader;
    if (leader?.url !== peer.url || term < leader.term) return false;
    if (!leader.live) {
      leader.live = true;
      const last = this.lastLeader;
      if (last && !leader.isSeamless)
        this.switched = {
          from: last.node,
          to: leader.node,
          term,
          outageMs: now - last.at,
          at: now,
        };
    }
    return true;
  }

  /**
   * Adopts `peer` as the leader or its relay, unless a higher term is known or this term's leader
   * is connected directly.
   */
  private follow(peer: Peer, term: number, now: number): void {
    const [node, via] = peer.relays ? [peer.follows, peer.node] : [peer.node, ''];
    const isSameLeader = this.leader?.url === peer.url && this.leader.node === node;
    if (term < this.termMax || (term === this.termMax && this.leader?.via === '' && !isSameLeader))
      return;
    const isSeamless = this.leader?.live === true && term === this.termMax;
    if (!isSameLeader) this.loseLeader(now);
    this.termMax = term;
    this.leader = {
      url: peer.url,
      node,
      via,
      term,
      live: isSameLeader && this.leader?.live === true,
      isSeamless,
    };
  }

  private nextRelay(): ReturnType<Relay['next']> {
    return this.relay.next(this.peers.values(), this.leader?.term ?? this.termMax - 1);
  }

  private loseLeader(now: number): void {
    if (!this.leader) return;
    this.relay.lose(this.leader.node, now);
    // A leader that never sent data is not reported to the operator. The outage began when the
    // previous leader was lost.
    if (this.leader.live) {
      const lastMessageAt = this.peers.get(this.leader.url)?.at ?? now;
      this.lastLeader = {
        node: this.leader.node,
        term: this.leader.term,
        at: Math.min(lastMessageAt, now),
      };
    }
    this.leader = undefined;
  }

  private disconnect(peer: Peer, now: number): void {
    if (this.leader?.url === peer.url) this.loseLeader(now);
    peer.failures += 1;
    Object.assign(peer, {
      phase: 'waiting',
      follows: '',
      at: now + retryPause(peer.failures, this.random()),
    });
    for (const other of this.peers.values()) {
      if (other.phase === 'parked' && other.node === peer.node)
        Object.assign(other, { phase: 'waiting', at: now });
    }
    if (![...this.peers.values()].some((each) => each.phase === 'open')) this.termMax = 0;
  }

  private addPeers(urls: readonly string[], now: number): void {
    for (const url of urls.flatMap((each) => baseOf(each) ?? [])) {
      if (!this.peers.has(url) && this.peers.size < PEERS_MAX)
        this.peers.set(url, peerAt(url, now));
    }
  }

  /**
   * Removes the nodes that the leader does not list, because they have left the site. The origin's
   * address is always kept.
   */
  private forgetAllBut(listed: readonly string[]): Effect[] {
    const effects: Effect[] = [];
    for (const peer of [...this.peers.values()]) {
      if (listed.includes(peer.url) || peer.url === this.base || peer.url === this.leader?.url)
        continue;
      this.peers.delete(peer.url);
      if (peer.phase === 'open' || peer.phase === 'connecting')
        effects.push({ do: 'close', url: peer.url });
    }
    return effects;
  }

  /**
   * Grants one grace period after the tab was suspended. The nodes' messages may be queued behind
   * this timer.
   */
  private grantGrace(now: number): void {
    const due = this.pollTimeout();
    if (due === undefined || now - due < SUSPENDED_MS) return;
    for (const peer of this.peers.values()) {
      if (peer.graceUntil <= peer.at) peer.graceUntil = now + GRACE_MS;
    }
  }

  /**
   * Returns the origin node if it is down. The first failure is ignored, so that a restart raises
   * no warning.
   */
  private originDown(): string {
    const originPeer = this.peers.get(this.base);
    if (
      !originPeer ||
      originPeer.phase === 'open' ||
      originPeer.phase === 'parked' ||
      originPeer.failures < 2
    )
      return '';
    const otherPeerResponds = [...this.peers.values()].some(
      (peer) => peer.phase === 'open' && originPeer.node !== '' && peer.node === originPeer.node,
    );
    return otherPeerResponds ? '' : originPeer.node || originPeer.url;
  }
}

function dueAt(peer: Peer): number | undefined {
  switch (peer.phase) {
    case 'waiting':
      return peer.at;
    case 'connecting':
      return Math.max(peer.at + CONNECT_MS_MAX, peer.at + 2 * peer.silenceMsMax, peer.graceUntil);
    case 'open':
      return Math.max(peer.at + peer.silenceMsMax, peer.graceUntil);
    case 'parked':
      return undefined;
  }
}
