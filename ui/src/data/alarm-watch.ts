// Maintains the alarm list from the live socket's messages, which are a snapshot followed by
// changes. This module does no I/O.

import { create } from '@bufbuild/protobuf';
import { priorityOf, PRIORITIES } from '../format/alarm';
import {
  type AlarmStatus,
  type FloodStatus,
  type ListAlarmsResponse,
  ListAlarmsResponseSchema,
  type WatchAlarmsResponse,
} from '../gen/labkeeper/v1/alarm_pb.js';

export class AlarmWatch {
  private readonly byPath = new Map<string, AlarmStatus>();
  private floods: FloodStatus[] = [];
  /** Whether the next message continues the previous one. */
  private continues = false;

  /** Clears the list. Call when another node starts sending. */
  reset(): void {
    this.byPath.clear();
    this.continues = false;
  }

  /**
   * Applies a message, and returns the list as a node would. Returns undefined while parts are
   * missing.
   */
  apply({
    snapshot,
    alarms,
    removed,
    floods,
    logIndex,
    more,
  }: WatchAlarmsResponse): ListAlarmsResponse | undefined {
    if (snapshot) this.byPath.clear();
    // Floods are in the first message of a batch.
    if (!this.continues) this.floods = floods;
    this.continues = more;
    for (const removedPath of removed) this.byPath.delete(removedPath);
    for (const alarm of alarms) {
      if (isIdle(alarm)) this.byPath.delete(alarm.alarm);
      else this.byPath.set(alarm.alarm, alarm);
    }
    if (more) return undefined;
    return create(ListAlarmsResponseSchema, {
      alarms: [...this.byPath.values()].sort(byUrgency),
      floods: this.floods,
      logIndex,
    });
  }
}

/** Checks whether an alarm is entirely normal, and so is not listed. */
function isIdle({
  state,
  active,
  badQuality,
  chattering,
  outOfServiceAsked,
}: AlarmStatus): boolean {
  return (
    state === 'normal' &&
    !active &&
    badQuality === '' &&
    !chattering &&
    outOfServiceAsked === undefined
  );
}

/**
 * Sorts as nodes do: shelved, suppressed and out-of-service alarms last; then unacknowledged first,
 * by priority, active first, oldest first.
 */
function byUrgency(a: AlarmStatus, b: AlarmStatus): number {
  const rank = ({ letter, acknowledged, priority, active, raisedUnixNs }: AlarmStatus) =>
    [
      ['E', 'F', 'G'].includes(letter),
      acknowledged,
      priorityOf(priority) ?? PRIORITIES.length + 1,
      !active,
      raisedUnixNs ?? Infinity,
    ].map(Number);
  const rankOfB = rank(b);
  const comparisons = rank(a).flatMap((each, at) =>
    each === rankOfB[at] ? [] : [each < (rankOfB[at] ?? 0) ? -1 : 1],
  );
  return comparisons[0] ?? (a.alarm < b.alarm ? -1 : 1);
}
