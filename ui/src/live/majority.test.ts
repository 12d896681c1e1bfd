import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { GetClusterStatusResponseSchema, NodeRole } from '../gen/labkeeper/v1/cluster_pb.js';
import type { LinkView } from './link-view';
import { withMajority } from './majority';

const NOW = 1_800_000_000_000;
const LIVE = { phase: 'live', node: 'a', sinceMs: 10, reachable: 1, known: 3 } as LinkView;

/** Builds the status from `a`, with followers in these roles and the last commit `agoMs` ago. */
const status = (roles: NodeRole[], agoMs: number, answeredBy = 'a') =>
  create(GetClusterStatusResponseSchema, {
    answeredBy,
    voters: ['a', 'b', 'c'],
    nodes: [NodeRole.LEADER, ...roles].map((role, i) => ({
      name: ['a', 'b', 'c'][i] ?? '',
      role,
      session: { renewedUnixMs: BigInt(NOW - agoMs) },
    })),
  });
const { FOLLOWER, UNREACHABLE } = NodeRole;

test('a leader without a majority counts as lost after an election timeout', () => {
  expect(withMajority(LIVE, status([UNREACHABLE, UNREACHABLE], 9_000), NOW)).toMatchObject({
    phase: 'lost',
    sinceMs: 9_000,
    node: 'a',
  });
  expect(withMajority(LIVE, status([UNREACHABLE, UNREACHABLE], 300), NOW)).toBe(LIVE);
});

test('the link is unchanged with a majority, or without a status from the current leader', () => {
  expect(withMajority(LIVE, status([FOLLOWER, UNREACHABLE], 9_000), NOW)).toBe(LIVE);
  expect(withMajority(LIVE, status([UNREACHABLE, UNREACHABLE], 9_000, 'b'), NOW)).toBe(LIVE);
  expect(withMajority(LIVE, undefined, NOW)).toBe(LIVE);
});
