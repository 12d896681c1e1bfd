import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { knownOf } from '../../data/known';
import { GetClusterStatusResponseSchema, GrantCause, NodeRole, NodeStatusSchema } from '../../gen/labkeeper/v1/cluster_pb.js';
import { outlookOf } from './deed';
import { factsOf, lastFactsOf, machineOf } from './facts';
import { findingsOf } from './health';
import { mixedSpacesOf } from './spaces';

const AT = Date.UTC(2026, 10, 22, 16, 24, 5);

describe('a node', () => {
  const figures = { name: 'n1', role: NodeRole.FOLLOWER, appliedIndex: 48_200n, version: '0.2.0', uptimeMs: 3_700_000n, samplesPerS: 68 };
  const node = create(NodeStatusSchema, figures);

  it('says how far it is behind the leader, if that is more than the way of its word', () => {
    expect(factsOf(node, { term: 8n, leading: 48_213n }).standing).toBe('entry 48\u2009200, no lag');
    expect(factsOf(node, { term: 8n, leading: 50_200n }).standing).toBe('entry 48\u2009200, 2\u2009000 behind');
    expect(factsOf(node, { term: 8n, leading: 0n }).standing).toContain('no leader');
  });

  it('tells its clock and its disk, unless it is too old to', () => {
    const disk = { freeBytes: 1_240_000_000n, totalBytes: 64_000_000_000n };
    expect(machineOf(create(NodeStatusSchema, { clockAheadMs: -140.4, disk }))).toBe('clock 140 ms behind, 1.2 of 64 GB free');
    expect(machineOf(node)).toBe('');
  });

  it('that does not answer has only a past, and says so', () => {
    const dead = create(NodeStatusSchema, { name: 'n1', role: NodeRole.UNREACHABLE, session: { renewedUnixMs: BigInt(AT + 1_000) } });
    const known = knownOf(knownOf(new Map(), [node], AT), [dead], AT + 9_000);
    expect(lastFactsOf(dead, known.get('n1'))).toEqual({
      role: 'Does not answer',
      standing: 'last heard 16:24:06',
      more: 'then entry 48\u2009200, 0.2.0, up 1 h',
    });
    expect(lastFactsOf({ ...dead, session: undefined } as typeof dead, undefined).standing).toContain('not heard since');
  });
});

/** n1 owns cryo and vacuum, n2 gas; n3 may take what `takes` says. */
function cluster({ takes = true, more = {} } = {}) {
  const segment = (name: string, owner: string) => ({
    ...{ name, owner, home: 'n1', epoch: 3n, leaseRemainingMs: 900n, devices: 2, devicesOnline: 2 },
    placement: {
      candidates: [
        { node: 'n1', eligible: true, why: 'owns it' },
        { node: 'n3', eligible: takes, why: takes ? 'can take it' : 'is being drained' },
      ],
    },
  });
  return create(GetClusterStatusResponseSchema, {
    leader: 'n1',
    nodes: [{ name: 'n1', role: NodeRole.LEADER }],
    segments: [segment('cryo', 'n1'), segment('gas', 'n2'), segment('vacuum', 'n1')],
    takeovers: [
      { segment: 'gas', from: 'n1', to: 'n2', cause: GrantCause.DRAINED, enabledMs: 940n },
      { segment: 'gas', from: 'n3', to: 'n1', cause: GrantCause.SESSION_EXPIRED, enabledMs: 1_911n },
    ],
    ...more,
  });
}

describe('before a drain', () => {
  it('it is said where each segment goes, and for how long nobody drives it', () => {
    const { sentences, isPossible } = outlookOf('drain', 'n1', cluster());
    expect(sentences[0]).toBe('cryo and vacuum move to n3, about 0.9 s each.');
    expect(sentences.join(' ')).toContain('It goes on leading');
    expect(isPossible).toBe(true);
    expect(outlookOf('drain', 'n1', cluster({ more: { takeovers: [] } })).sentences[0]).not.toMatch(/\d s/);
  });

  it('that leaves a segment without a driver, it is said why that cannot be', () => {
    const { sentences, isPossible } = outlookOf('drain', 'n1', cluster({ takes: false }));
    expect(sentences).toEqual(['Nobody else can drive cryo (n3 is being drained) and vacuum (n3 is being drained).']);
    expect(isPossible).toBe(false);
  });

  it('is undone, it is said what comes home', () => {
    expect(outlookOf('undrain', 'n1', cluster()).sentences[1]).toBe('gas comes home, about 0.9 s each.');
  });
});

describe('a segment', () => {
  const findings = (change: object) => {
    const status = cluster();
    return findingsOf(Object.assign(status.segments[0]!, change), status).map(({ text }) => text);
  };

  it('has nothing to say while all is well, and else each thing that is not', () => {
    expect(findings({})).toEqual([]);
    expect(findings({ successor: 'n3', devicesOnline: 1 })).toEqual(['goes to n3', '1 device does not answer']);
    expect(findings({ held: [{ tag: 'a' }], drifting: [{ tag: 'b' }, { tag: 'c' }] })).toEqual(['1 tag held', '2 setpoints differ']);
    expect(findings({ leaseRemainingMs: 0n, devicesOnline: 0 })).toEqual(['not driven']);
  });
});

describe('what cannot be undone', () => {
  const nodes = [
    { name: 'n1', role: NodeRole.LEADER, level: 2 },
    { name: 'n3', role: NodeRole.FOLLOWER, level: 1 },
    { name: 'n4', role: NodeRole.UNREACHABLE },
  ];
  const site = cluster({ more: { nodes, newestLevel: 2 } });

  it('a node is not removed while it drives, or while the majority needs it', () => {
    expect(outlookOf('remove', 'n1', site)).toEqual({ sentences: ['n1 drives cryo and vacuum: drain it first.'], isPossible: false });
    expect(['n3', 'n4'].map((name) => outlookOf('remove', name, site).isPossible)).toEqual([false, true]);
  });

  it('the level is not raised before every node knows it', () => {
    expect(outlookOf('raise', '', site)).toEqual({ sentences: ['First start or upgrade n3 and n4.'], isPossible: false });
  });
});

it('addresses of several spaces are told of, and names are not guessed at', () => {
  const of = (...hosts: string[]) => mixedSpacesOf(hosts.map((host, at) => ({ name: `n${at}`, http: `http://${host}:7680` })));
  expect(of('10.1.0.5', '172.31.0.1', '192.168.1.1', '100.64.0.1', '[fd00::1]', 'lab-a', '127.example.org', 'no address')).toBe('');
  expect(of('172.32.0.1', '[2001:db8::1]', '10.0.0.1', 'localhost')).toBe('n0 public, n1 public, n2 private, n3 loopback');
});
