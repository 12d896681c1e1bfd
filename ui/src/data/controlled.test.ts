import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { GetClusterStatusResponseSchema, NodeRole } from '../gen/labkeeper/v1/cluster_pb.js';
import { isControlled } from './controlled';

/** Checks whether `cryo`, owned by n1 in epoch 3, is controlled. */
function controlled(
  segment: object = {},
  { role = NodeRole.FOLLOWER, isTakenOver = true } = {},
): boolean {
  const cluster = create(GetClusterStatusResponseSchema, {
    nodes: [{ name: 'n1', role }],
    segments: [{ name: 'cryo', owner: 'n1', epoch: 3n, leaseRemainingMs: 1_200n, ...segment }],
    takeovers: [{ segment: 'cryo', to: 'n1', epoch: 3n, ...(isTakenOver && { enabledMs: 900n }) }],
  });
  return cluster.segments.some((each) => isControlled(each, cluster));
}

it('requires a live owner, a valid lease and a completed takeover', () => {
  expect(controlled()).toBe(true);
  expect(controlled({ owner: '' })).toBe(false);
  expect(controlled({ leaseRemainingMs: 0n })).toBe(false);
  expect(controlled({ leaseRemainingMs: undefined })).toBe(false);
  expect(controlled({}, { role: NodeRole.UNREACHABLE })).toBe(false);
  expect(controlled({}, { isTakenOver: false })).toBe(false);
});
