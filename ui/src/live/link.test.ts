import { describe, expect, it } from 'vitest';
import { type Effect, GRACE_MS, type LinkMessage, Link } from './link';
import { RETRY_MS_MAX, retryPause, SILENCE_MS_MAX, SLOW_MS } from './peer';
import { BEGIN_MS, DIRECT_MS, LOST_LEADER_MS } from './relay';

const N1 = 'http://10.1.0.5:7680';
const N2 = 'http://10.2.0.5:7680';
const N3 = 'http://10.3.0.5:7680';
const ALL = [N1, N2, N3];
const NAMES = new Map([
  [N1, 'n1'],
  [N2, 'n2'],
  [N3, 'n3'],
]);

/** A test harness with a clock, and fake sockets that apply the link's effects. */
class Harness {
  now = 1_000;
  readonly open = new Set<string>();
  readonly savedPeers: string[] = [];
  readonly dead = new Set<string>();
  /** The nodes that were last asked to relay. */
  relaying: string[] = [];
  readonly link: Link;

  constructor(origin = N1, savedPeers: string[] = []) {
    this.link = new Link(origin, savedPeers, () => 0);
    this.applyEffects(this.link.start(this.now));
  }

  applyEffects(effects: Effect[]): void {
    for (const effect of effects) {
      if (effect.do === 'remember')
        this.savedPeers.splice(0, this.savedPeers.length, ...effect.urls);
      else if (effect.do === 'resubscribe')
        this.relaying = ALL.filter((url) => this.link.isRelay(url));
      else if (effect.do === 'close') this.open.delete(effect.url);
      else if (this.dead.has(effect.url))
        this.applyEffects(this.link.handleClose(effect.url, this.now));
      else {
        this.open.add(effect.url);
        this.link.handleOpen(effect.url, this.now);
      }
    }
  }

  receive(url: string, message: LinkMessage): boolean {
    const { accept, effects } = this.link.handleMessage(url, message, this.now);
    this.applyEffects(effects);
    return accept;
  }

  welcome(url: string, term: number, isLeader: boolean, node = NAMES.get(url) ?? url): void {
    this.receive(url, {
      kind: 'welcome',
      node,
      isLeader,
      leader: '',
      relays: false,
      term,
      peers: ALL,
    });
  }

  /** A follower reports its leader. */
  reportLeader(url: string, leader: string, term: number, relays = false): void {
    this.receive(url, {
      kind: 'welcome',
      node: NAMES.get(url) ?? url,
      isLeader: false,
      leader,
      relays,
      term,
      peers: ALL,
    });
  }

  data = (url: string, term: number) => this.receive(url, { kind: 'data', term });

  /** Advances time in steps of one heartbeat. Each of `senders` sends a heartbeat at each step. */
  advance(ms: number, senders: string[] = []): void {
    for (const end = this.now + ms; this.now < end;) {
      this.now = Math.min(end, this.now + 100);
      for (const url of senders) if (this.open.has(url)) this.receive(url, { kind: 'heartbeat' });
      this.applyEffects(this.link.handleTimeout(this.now));
    }
  }

  kill(url: string): void {
    this.dead.add(url);
    if (this.open.delete(url)) this.applyEffects(this.link.handleClose(url, this.now));
  }

  view = () => this.link.view(this.now);
}

/** Three nodes, n1 leads in term 8 and has sent data. */
function settled(): Harness {
  const harness = new Harness();
  harness.welcome(N1, 8, true);
  harness.welcome(N2, 8, false);
  harness.welcome(N3, 8, false);
  expect(harness.data(N1, 8)).toBe(true);
  return harness;
}

describe('sockets', () => {
  it('connects to the origin node, discovers the others and saves them', () => {
    const harness = new Harness();
    expect([...harness.open]).toEqual([N1]);
    harness.welcome(N1, 8, true);
    expect([...harness.open]).toEqual(ALL);
    expect(harness.savedPeers).toEqual(ALL);
  });

  it('connects to saved nodes at once, even if the origin node is dead', () => {
    const harness = new Harness(N1, [N2, N3]);
    expect([...harness.open]).toEqual(ALL);
  });

  it('keeps one socket to a node that is reached at two addresses, and falls back on the other', () => {
    const alias = 'http://localhost:7680';
    const harness = new Harness(alias);
    harness.welcome(alias, 8, true, 'n1');
    harness.welcome(N1, 8, true, 'n1');
    expect([...harness.open].sort()).toEqual([alias, N2, N3].sort());
    expect(harness.view().known).toBe(3);
    harness.kill(alias);
    expect(harness.open.has(N1)).toBe(true);
  });

  it('closes the socket to a node that has left the site', () => {
    const harness = settled();
    harness.receive(N1, {
      kind: 'welcome',
      node: 'n1',
      isLeader: true,
      leader: 'n1',
      relays: false,
      term: 8,
      peers: [N1, N2],
    });
    expect([...harness.open].sort()).toEqual([N1, N2]);
  });

  it('closes a silent socket after 700 ms, not before', () => {
    const harness = settled();
    harness.advance(SILENCE_MS_MAX - 100, [N1, N2]);
    expect(harness.open.has(N3)).toBe(true);
    harness.advance(100, [N1, N2]);
    expect(harness.open.has(N3)).toBe(false);
    expect(harness.open.has(N1)).toBe(true);
  });

  it('retries forever, at most 5 s apart', () => {
    const harness = settled();
    harness.kill(N3);
    harness.advance(3_600_000, [N1, N2]);
    harness.dead.clear();
    harness.advance(RETRY_MS_MAX, ALL);
    expect(harness.open.has(N3)).toBe(true);
  });

  it('retries at once when the tab wakes up', () => {
    const harness = settled();
    harness.kill(N3);
    harness.advance(60_000, [N1, N2]);
    harness.dead.clear();
    harness.applyEffects(harness.link.handleWake(harness.now));
    expect(harness.open.has(N3)).toBe(true);
  });

  it('grants one grace period after the tab was suspended', () => {
    const harness = settled();
    harness.now += 30_000;
    harness.applyEffects(harness.link.handleTimeout(harness.now));
    expect([...harness.open]).toEqual(ALL);
    harness.receive(N2, { kind: 'heartbeat' });
    harness.now += 30_000;
    harness.applyEffects(harness.link.handleTimeout(harness.now));
    expect([...harness.open]).toEqual([N2]);
    expect(harness.link.pollTimeout()).toBeLessThanOrEqual(harness.now + GRACE_MS);
  });
});

describe('leader tracking', () => {
  it('is live with the first data, not with the welcome', () => {
    const harness = new Harness();
    harness.welcome(N1, 8, true);
    expect(harness.view().phase).toBe('connecting');
    harness.data(N1, 8);
    expect(harness.view()).toMatchObject({
      phase: 'live',
      node: 'n1',
      term: 8,
      reachable: 1,
      known: 3,
      switched: undefined,
    });
  });

  it('switches when the leader is killed, and reports the outage', () => {
    const harness = settled();
    harness.advance(100, ALL);
    harness.kill(N1);
    harness.advance(400, [N2, N3]);
    expect(harness.view()).toMatchObject({ phase: 'lost', node: 'n1', sinceMs: 400, reachable: 2 });
    harness.welcome(N2, 9, true);
    expect(harness.data(N2, 9)).toBe(true);
    expect(harness.view()).toMatchObject({
      phase: 'live',
      node: 'n2',
      term: 9,
      switched: { from: 'n1', to: 'n2', outageMs: 400 },
    });
    harness.link.dismissSwitch();
    expect(harness.view().switched).toBeUndefined();
  });

  it('switches at once when the leader is frozen, and drops its data when it resumes', () => {
    const harness = settled();
    harness.welcome(N2, 9, true);
    expect(harness.data(N2, 9)).toBe(true);
    expect(harness.data(N1, 8)).toBe(false);
    harness.welcome(N1, 8, true);
    expect(harness.data(N1, 8)).toBe(false);
    expect(harness.view()).toMatchObject({ phase: 'live', node: 'n2', term: 9 });
  });

  it('rejects an older term while there is no leader', () => {
    const harness = settled();
    harness.welcome(N2, 9, true);
    harness.data(N2, 9);
    harness.kill(N2);
    expect(harness.data(N1, 8)).toBe(false);
    expect(harness.view().phase).toBe('lost');
  });

  it('loses a leader that steps down', () => {
    const harness = settled();
    harness.welcome(N1, 9, false);
    expect(harness.view().phase).toBe('lost');
  });

  it('ignores the higher term of an unsuccessful candidate', () => {
    const harness = settled();
    harness.welcome(N3, 50, false);
    expect(harness.data(N1, 8)).toBe(true);
    expect(harness.view()).toMatchObject({ phase: 'live', node: 'n1', term: 8 });
  });

  it('takes events from the leader only', () => {
    const harness = settled();
    expect(harness.receive(N1, { kind: 'event' })).toBe(true);
    expect(harness.receive(N2, { kind: 'event' })).toBe(false);
  });

  it('follows a reinitialized site, whose terms restart', () => {
    const harness = settled();
    for (const url of ALL) harness.kill(url);
    harness.dead.clear();
    harness.advance(RETRY_MS_MAX);
    harness.welcome(N1, 1, true);
    expect(harness.data(N1, 1)).toBe(true);
  });

  it('reports when the origin node is down for longer than a restart', () => {
    const harness = settled();
    harness.welcome(N2, 9, true);
    harness.data(N2, 9);
    harness.kill(N1);
    expect(harness.view().originDown).toBe('');
    harness.advance(1_000, [N2, N3]);
    expect(harness.view()).toMatchObject({ phase: 'live', originDown: 'n1' });
  });
});

describe('the retry backoff', () => {
  it('doubles from 150..300 ms to 2.5..5 s', () => {
    expect([1, 2, 3, 4, 5, 6, 100].map((n) => retryPause(n, 0))).toEqual([
      150, 300, 600, 1200, 2400, 2500, 2500,
    ]);
    expect([1, 2, 100].map((n) => retryPause(n, 1))).toEqual([300, 600, 5000]);
  });
});

describe('a slow link', () => {
  /** Has the leader send data every `everyMs`, for `forMs`. */
  const send = (harness: Harness, everyMs: number, forMs: number) => {
    for (const end = harness.now + forMs; harness.now < end;) {
      harness.advance(everyMs);
      if (!harness.open.has(N1)) continue;
      if (harness.view().url !== N1) harness.welcome(N1, 8, true);
      harness.data(N1, 8);
    }
  };

  it('gets a longer timeout after each timeout, and is reported as slow', () => {
    const harness = settled();
    send(harness, 2_000, 20_000);
    expect(harness.view()).toMatchObject({ phase: 'live', isSlow: true });
    harness.advance(2_000);
    expect(harness.open.has(N1), 'within the usual delay').toBe(true);
    harness.advance(900);
    expect(harness.view().phase, 'beyond the timeout').toBe('lost');
  });

  it('returns to the normal timeout once messages arrive on time', () => {
    const harness = settled();
    send(harness, 2_000, 20_000);
    send(harness, 200, SLOW_MS + 1_000);
    expect(harness.view()).toMatchObject({ phase: 'live', isSlow: false });
    harness.advance(SILENCE_MS_MAX);
    expect(harness.open.has(N1)).toBe(false);
  });
});

describe('an unreachable leader', () => {
  /** n1 leads in term 8 and is unreachable. n2 has been asked to relay. */
  function relayRequested(): Harness {
    const harness = new Harness(N2);
    harness.dead.add(N1);
    for (const url of [N2, N3]) harness.reportLeader(url, 'n1', 8);
    harness.advance(DIRECT_MS - 100, [N2, N3]);
    expect(harness.relaying).toEqual([]);
    harness.advance(100, [N2, N3]);
    expect(harness.relaying).toEqual([N2]);
    return harness;
  }

  it('is relayed by a follower until it is reachable, which is not reported as a failover', () => {
    const harness = relayRequested();
    harness.reportLeader(N2, 'n1', 8, true);
    expect(harness.data(N2, 8)).toBe(true);
    harness.dead.clear();
    harness.advance(600, [N2, N3]);
    expect(harness.view()).toMatchObject({ phase: 'live', node: 'n1', via: 'n2', url: N2 });
    harness.welcome(N1, 8, true);
    expect([harness.data(N2, 8), harness.data(N1, 8), harness.relaying]).toEqual([false, true, []]);
    expect(harness.view()).toMatchObject({ phase: 'live', via: '', url: N1, switched: undefined });
  });

  it('is lost when the relay loses it, and its successor is relayed too', () => {
    const harness = relayRequested();
    harness.reportLeader(N2, 'n1', 8, true);
    harness.data(N2, 8);
    harness.reportLeader(N2, 'n1', 8);
    expect(harness.view().phase).toBe('lost');
    harness.reportLeader(N2, 'n4', 9, true);
    harness.data(N2, 9);
    expect(harness.view()).toMatchObject({
      phase: 'live',
      via: 'n2',
      switched: { from: 'n1', to: 'n4' },
    });
  });

  it('is requested from the next follower if the first does not start relaying', () => {
    const harness = relayRequested();
    harness.advance(BEGIN_MS, [N2, N3]);
    expect(harness.relaying).toEqual([N3]);
  });

  it('is not relayed during an election', () => {
    const harness = settled();
    harness.reportLeader(N2, 'n1', 8);
    harness.kill(N1);
    harness.advance(LOST_LEADER_MS - 100, [N2, N3]);
    expect(harness.relaying).toEqual([]);
    harness.advance(100, [N2, N3]);
    expect(harness.relaying).toEqual([N2]);
  });

  it('is tried directly first, counted from when a follower reports it', () => {
    const harness = new Harness(N2);
    harness.dead.add(N1);
    harness.welcome(N2, 7, false);
    harness.advance(2 * DIRECT_MS, [N2]);
    harness.reportLeader(N2, 'n1', 8);
    harness.advance(DIRECT_MS - 100, [N2]);
    expect(harness.relaying).toEqual([]);
    harness.advance(100, [N2]);
    expect(harness.relaying).toEqual([N2]);
  });

  it('is not relayed while a slow first snapshot is arriving', () => {
    const harness = new Harness();
    harness.welcome(N1, 8, true);
    harness.reportLeader(N2, 'n1', 8);
    harness.advance(SILENCE_MS_MAX + DIRECT_MS, [N2]);
    expect(harness.relaying).toEqual([]);
  });

  it('takes precedence over a reachable deposed leader', () => {
    const harness = settled();
    harness.reportLeader(N2, 'n4', 9);
    harness.advance(DIRECT_MS, ALL);
    harness.reportLeader(N2, 'n4', 9, true);
    expect([harness.data(N1, 8), harness.data(N2, 9)]).toEqual([false, true]);
  });
});
