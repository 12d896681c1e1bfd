// Describes a segment's owner. This module does no I/O.

import { isControlled, pendingTakeover } from '../../data/controlled';
import { formatZonedClock } from '../../format/time';
import type { GetClusterStatusResponse, SegmentStatus } from '../../gen/labkeeper/v1/cluster_pb.js';

/**
 * How long a segment may be without an owner before the banner reports it, in ms. A takeover is
 * complete by then.
 */
const TAKEOVER_MS_MAX = 5_000;

export interface OwnerLabel {
  text: string;
  /** Whether the segment is uncontrolled: its values are stale, and nothing can be set. */
  isDead: boolean;
}

/** Describes who controls a segment. `isFresh` is whether the cluster status is recent. */
export function describeOwner(
  segment: SegmentStatus,
  cluster: GetClusterStatusResponse,
  isFresh: boolean,
): OwnerLabel {
  const { owner, home } = segment;
  if (!isFresh) return { text: 'owner unknown', isDead: true };
  if (isControlled(segment, cluster))
    return { text: home && home !== owner ? `${owner}, for ${home}` : owner, isDead: false };
  return {
    text: pendingTakeover(segment, cluster.takeovers)
      ? `${owner} is taking over`
      : 'not controlled',
    isDead: true,
  };
}

/**
 * Returns the segments that have had no owner for longer than a takeover takes, and since when, if
 * they ever had one.
 */
export function unownedSegments(
  { segments }: GetClusterStatusResponse,
  nowMs: number,
): { names: string[]; since: string } {
  const unowned = segments.filter(
    ({ owner, sinceUnixMs }) => owner === '' && nowMs - Number(sinceUnixMs) > TAKEOVER_MS_MAX,
  );
  const since = Math.min(...unowned.map(({ sinceUnixMs }) => Number(sinceUnixMs)));
  return {
    names: unowned.map(({ name }) => name),
    since: since > 0 && Number.isFinite(since) ? formatZonedClock(since) : '',
  };
}
