// Describes a lost node with both halves: what has failed, and who controls its equipment now. This
// module does no I/O.

import { formatList } from '../format/list';
import { systemAlarmOf } from '../format/system-alarm';
import type { AlarmStatus } from '../gen/labkeeper/v1/alarm_pb.js';
import type { GetClusterStatusResponse, SegmentStatus } from '../gen/labkeeper/v1/cluster_pb.js';
import { isControlled } from './controlled';

/** Returns the node if this alarm says that it is down now, and else an empty string. */
export function lostNodeOf({ alarm, active }: Pick<AlarmStatus, 'alarm' | 'active'>): string {
  const system = systemAlarmOf(alarm);
  return active && system?.kind === 'NodeLost' ? system.subject : '';
}

/** Returns text such as "lab-c is down. lab-a now controls vacuum." */
export function describeLostNode(node: string, cluster: GetClusterStatusResponse): string {
  const wasItsOwn = ({ name, epoch, home, owner }: SegmentStatus) =>
    home === node ||
    owner === node ||
    cluster.takeovers.some(
      (each) => each.segment === name && each.epoch === epoch && each.from === node,
    );

  const byOwner = new Map<string, string[]>();
  for (const segment of cluster.segments.filter(wasItsOwn)) {
    const owner = isControlled(segment, cluster) ? segment.owner : '';
    byOwner.set(owner, [...(byOwner.get(owner) ?? []), segment.name]);
  }

  const sentences = [...byOwner].map(([owner, segments]) =>
    owner
      ? `${owner} now controls ${formatList(segments)}.`
      : `No node controls ${formatList(segments)} yet.`,
  );
  if (sentences.length === 0 && cluster.segments.every((each) => isControlled(each, cluster)))
    sentences.push('The other nodes control all equipment.');
  return [`${node} is down.`, ...sentences].join(' ');
}
