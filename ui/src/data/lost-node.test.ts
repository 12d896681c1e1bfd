import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { GetClusterStatusResponseSchema, NodeRole } from '../gen/labkeeper/v1/cluster_pb.js';
import { describeLostNode } from './lost-node';

function describe(owner: string, enabledMs: bigint | undefined, from = 'lab-c') {
  const cluster = create(GetClusterStatusResponseSchema, {
    nodes: [
      { name: 'lab-a', role: NodeRole.LEADER },
      { name: 'lab-c', role: NodeRole.UNREACHABLE },
    ],
    segments: [{ name: 'vacuum', owner, epoch: 5n, leaseRemainingMs: 900n }],
    takeovers: [{ segment: 'vacuum', epoch: 5n, from, to: owner, ...(enabledMs && { enabledMs }) }],
  });
  return describeLostNode('lab-c', cluster);
}

it('names the successor only once it controls the equipment', () => {
  expect(describe('lab-a', 1_900n)).toBe('lab-c is down. lab-a now controls vacuum.');
  expect(describe('lab-a', undefined)).toBe('lab-c is down. No node controls vacuum yet.');
  expect(describe('lab-a', 1_900n, 'lab-b')).toBe(
    'lab-c is down. The other nodes control all equipment.',
  );
});
