// Decides whether a segment is actually controlled. Having an owner is not enough: the owner may be
// dead, its lease may have expired, or its takeover may be incomplete. This module does no I/O.

import {
  type GetClusterStatusResponse,
  NodeRole,
  type SegmentStatus,
  type TakeoverStatus,
} from '../gen/labkeeper/v1/cluster_pb.js';

/** Returns the current owner's takeover of the segment, if it is still in progress. */
export function pendingTakeover(
  { name, epoch, owner }: SegmentStatus,
  takeovers: readonly TakeoverStatus[],
): TakeoverStatus | undefined {
  return takeovers.find(
    (takeover) =>
      takeover.segment === name &&
      takeover.epoch === epoch &&
      takeover.to === owner &&
      takeover.enabledMs === undefined,
  );
}

/**
 * Checks that the segment's owner is reachable, holds a valid lease and has completed the takeover.
 */
export function isControlled(
  segment: SegmentStatus,
  { nodes, takeovers }: GetClusterStatusResponse,
): boolean {
  const owner = nodes.find(({ name }) => name === segment.owner);
  const isAlive = owner !== undefined && owner.role !== NodeRole.UNREACHABLE;
  return isAlive && (segment.leaseRemainingMs ?? 0n) > 0n && !pendingTakeover(segment, takeovers);
}
