// Lists the problems of a segment and its owner. The list is empty if the segment is healthy. This
// module does no I/O.

import { isControlled, pendingTakeover } from '../../data/controlled';
import type { GetClusterStatusResponse, SegmentStatus } from '../../gen/labkeeper/v1/cluster_pb.js';

export interface Finding {
  text: string;
  /** `moving` is transient. `wrong` needs attention. */
  kind: 'moving' | 'wrong';
  /** The tags that it is about. */
  tags: readonly string[];
}

const formatCount = (count: number, singular: string, plural = `${singular}s`) =>
  `${count} ${count === 1 ? singular : plural}`;

export function findingsOf(
  segment: SegmentStatus,
  cluster: GetClusterStatusResponse,
): readonly Finding[] {
  const findings: Finding[] = [];
  const add = (kind: Finding['kind'], text: string, tags: readonly { tag: string }[] = []) =>
    findings.push({ kind, text, tags: tags.map(({ tag }) => tag) });
  const { held, drifting, quarantined, devices, devicesOnline, successor } = segment;
  const hasControl = isControlled(segment, cluster);
  const offline = devices - devicesOnline - quarantined.length;
  if (pendingTakeover(segment, cluster.takeovers)) add('moving', 'taking over');
  else if (!hasControl) add('wrong', 'not controlled');
  if (successor) add('moving', `moving to ${successor}`);
  if (hasControl && offline > 0)
    add('wrong', `${formatCount(offline, 'device does', 'devices do')} not respond`);
  if (quarantined.length > 0)
    add('wrong', `${quarantined.map(({ device }) => device).join(', ')} quarantined`);
  if (held.length > 0) add('wrong', `${formatCount(held.length, 'tag')} held`, held);
  if (drifting.length > 0)
    add(
      'wrong',
      `${formatCount(drifting.length, 'setpoint differs', 'setpoints differ')}`,
      drifting,
    );
  return findings;
}
