import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { updateLastStatus } from '../../data/last-status';
import {
  GetClusterStatusResponseSchema,
  GrantCause,
  NodeRole,
  NodeStatusSchema,
} from '../../gen/labkeeper/v1/cluster_pb.js';
import { previewOperation } from './preview';
import { summarizeNode, summarizeLastStatus, describeHost } from './node-summary';
import { findingsOf } from './health';
import { describeMixedSpaces } from './spaces';

const AT = Date.UTC(2026, 10, 22, 16, 24, 5);

describe('a node', () => {
  const fields = {
    name: 'n1',
    role: NodeRole.FOLLOWER,
    appliedIndex: 48_200n,
    version: '0.2.0',
    uptimeMs: 3_700_000n,
    samplesPerS: 68,
  };
  const node = create(NodeStatusSchema, fields);

  it('reports its lag if that exceeds the reporting delay', () => {
    expect(summarizeNode(node, { term: 8n, leaderIndex: 48_213n }).progress).toBe(
      'entry 48\u2009200, no lag',
    );
    expect(summarizeNode(node, { term: 8n, leaderIndex: 50_200n }).progress).toBe(
      'entry 48\u2009200, 2\u2009000 behind',
    );
    expect(summarizeNode(node, { term: 8n, leaderIndex: 0n }).progress).toContain('no leader');
  });

  it('reports its clock and disk, unless its version is too old', () => {
    const disk = { freeBytes: 1_240_000_000n, totalBytes: 64_000_000_000n };
    expect(describeHost(create(NodeStatusSchema, { clockAheadMs: -140.4, disk }))).toBe(
      'clock 140 ms behind, 1.2 of 64 GB free',
    );
    expect(describeHost(node)).toBe('');
  });

  it('that is unreachable shows its last known status', () => {
    const dead = create(NodeStatusSchema, {
      name: 'n1',
      role: NodeRole.UNREACHABLE,
      session: { renewedUnixMs: BigInt(AT + 1_000) },
    });
    const known = updateLastStatus(updateLastStatus(new Map(), [node], AT), [dead], AT + 9_000);
    expect(summarizeLastStatus(dead, known.get('n1'))).toEqual({
      role: 'Not responding',
      progress: 'last seen 16:24:06',
      more: 'then entry 48\u2009200, 0.2.0, up 1 h',
    });
    expect(
      summarizeLastStatus({ ...dead, session: undefined } as typeof dead, undefined).progress,
    ).toContain('not seen since');
  });
});

/** n1 owns cryo and vacuum, and n2 owns gas. `eligible` says whether n3 can take a segment. */
function cluster({ eligible = true, more = {} } = {}) {
  const segment = (name: string, owner: string) => ({
    ...{ name, owner, home: 'n1', epoch: 3n, leaseRemainingMs: 900n, devices: 2, devicesOnline: 2 },
    placement: {
      candidates: [
        { node: 'n1', eligible: true, why: 'owns it' },
        { node: 'n3', eligible, why: eligible ? 'can take it' : 'is being drained' },
      ],
    },
  });
  return create(GetClusterStatusResponseSchema, {
    leader: 'n1',
    nodes: [{ name: 'n1', role: NodeRole.LEADER }],
    segments: [segment('cryo', 'n1'), segment('gas', 'n2'), segment('vacuum', 'n1')],
    takeovers: [
      { segment: 'gas', from: 'n1', to: 'n2', cause: GrantCause.DRAINED, enabledMs: 940n },
      {
        segment: 'gas',
        from: 'n3',
        to: 'n1',
        cause: GrantCause.SESSION_EXPIRED,
        enabledMs: 1_911n,
      },
    ],
    ...more,
  });
}

describe('the drain preview', () => {
  it('names each segment’s new owner and the expected gap in control', () => {
    const { sentences, canConfirm } = previewOperation('drain', 'n1', cluster());
    expect(sentences[0]).toBe('cryo and vacuum move to n3, about 0.9 s each.');
    expect(sentences.join(' ')).toContain('It remains the leader');
    expect(canConfirm).toBe(true);
    expect(
      previewOperation('drain', 'n1', cluster({ more: { takeovers: [] } })).sentences[0],
    ).not.toMatch(/\d s/);
  });

  it('names what a drain interrupts', () => {
    const status = cluster();
    status.segments[0]!.handoverInterrupts = ['the run of sweep'];

    expect(previewOperation('drain', 'n1', status).sentences).toContain(
      'The handover of cryo interrupts the run of sweep.',
    );
  });

  it('explains why a drain is impossible if a segment would have no owner', () => {
    const { sentences, canConfirm } = previewOperation('drain', 'n1', cluster({ eligible: false }));
    expect(sentences).toEqual([
      'No other node can control cryo (n3 is being drained) and vacuum (n3 is being drained).',
    ]);
    expect(canConfirm).toBe(false);
  });

  it('for an undrain names the segments that return home', () => {
    expect(previewOperation('undrain', 'n1', cluster()).sentences[1]).toBe(
      'gas returns home, about 0.9 s each.',
    );
  });
});

describe('a segment', () => {
  const findings = (change: object) => {
    const status = cluster();
    return findingsOf(Object.assign(status.segments[0]!, change), status).map(({ text }) => text);
  };

  it('has no findings when healthy, and otherwise one for each problem', () => {
    expect(findings({})).toEqual([]);
    expect(findings({ successor: 'n3', devicesOnline: 1 })).toEqual([
      'moving to n3',
      '1 device does not respond',
    ]);
    expect(findings({ held: [{ tag: 'a' }], drifting: [{ tag: 'b' }, { tag: 'c' }] })).toEqual([
      '1 tag held',
      '2 setpoints differ',
    ]);
    expect(findings({ leaseRemainingMs: 0n, devicesOnline: 0 })).toEqual(['not controlled']);
  });
});

describe('irreversible operations', () => {
  const nodes = [
    { name: 'n1', role: NodeRole.LEADER, level: 2 },
    { name: 'n3', role: NodeRole.FOLLOWER, level: 1 },
    { name: 'n4', role: NodeRole.UNREACHABLE },
  ];
  const site = cluster({ more: { nodes, newestLevel: 2 } });

  it('a node cannot be removed while it owns segments or the quorum needs it', () => {
    expect(previewOperation('remove', 'n1', site)).toEqual({
      sentences: ['n1 owns cryo and vacuum: drain it first.'],
      canConfirm: false,
    });
    expect(['n3', 'n4'].map((name) => previewOperation('remove', name, site).canConfirm)).toEqual([
      false,
      true,
    ]);
  });

  it('the feature level cannot be raised until every node supports it', () => {
    expect(previewOperation('raise', '', site)).toEqual({
      sentences: ['First start or upgrade n3 and n4.'],
      canConfirm: false,
    });
  });
});

it('mixed address spaces are reported, and host names are ignored', () => {
  const describeHosts = (...hosts: string[]) =>
    describeMixedSpaces(hosts.map((host, at) => ({ name: `n${at}`, http: `http://${host}:7680` })));
  expect(
    describeHosts(
      '10.1.0.5',
      '172.31.0.1',
      '192.168.1.1',
      '100.64.0.1',
      '[fd00::1]',
      'lab-a',
      '127.example.org',
      'no address',
    ),
  ).toBe('');
  expect(describeHosts('172.32.0.1', '[2001:db8::1]', '10.0.0.1', 'localhost')).toBe(
    'n0 public, n1 public, n2 private, n3 loopback',
  );
});
