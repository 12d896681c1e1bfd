// Groups the alarms for display. Normally there is one list. In a flood they are grouped by device,
// with a few rows each, because many alarms on one device usually have one cause, which the first
// alarm indicates. This module does no I/O.

import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';

export interface Group {
  /** "segment/device", or empty for the ungrouped list. */
  name: string;
  count: number;
  /** The alarm that was raised first. */
  first: AlarmStatus | undefined;
  shown: readonly AlarmStatus[];
}

/** Maximum number of rows in the ungrouped list. An operator does not read through this many. */
const ROWS_MAX = 40;
/**
 * In a flood: rows per device, and the number of devices that initially show rows. Together they
 * fill a screen.
 */
const ROWS_PER_DEVICE = 3;
const EXPANDED_DEVICES = 6;

/**
 * Groups the alarms, most urgent first. The groups in `opened` are shown in full, and the selected
 * alarm is always shown.
 */
export function groupsOf(
  alarms: readonly AlarmStatus[],
  isFlood: boolean,
  opened: ReadonlySet<string>,
  chosen: string,
): Group[] {
  const groups = new Map<string, AlarmStatus[]>(isFlood ? [] : [['', []]]);
  for (const alarm of alarms) {
    const name = isFlood ? alarm.alarm.split('/').slice(0, 2).join('/') : '';
    const group = groups.get(name);
    if (group) group.push(alarm);
    else groups.set(name, [alarm]);
  }
  return [...groups].map(([name, all], at) => {
    const limit = isFlood ? (at < EXPANDED_DEVICES ? ROWS_PER_DEVICE : 0) : ROWS_MAX;
    const shown = opened.has(name)
      ? all
      : all.filter(({ alarm }, i) => i < limit || alarm === chosen);
    const first = all.reduce<AlarmStatus | undefined>(
      (a, b) => (a && raisedAt(a) <= raisedAt(b) ? a : b),
      undefined,
    );
    return { name, count: all.length, first, shown };
  });
}

const raisedAt = ({ raisedUnixNs, sinceUnixNs }: AlarmStatus) => raisedUnixNs ?? sinceUnixNs;
