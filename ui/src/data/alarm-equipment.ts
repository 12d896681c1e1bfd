// The tags and the devices that an alarm concerns. This module does no I/O.
//
// A leader before version 0.6 sends neither, and a replay has only the journal. The path then tells
// what it can.

import { tagOfAlarm } from '../format/alarm';
import { deviceOfSystemAlarm } from '../format/system-alarm';
import type { AlarmStatus } from '../gen/labkeeper/v1/alarm_pb.js';

type Subject = Pick<AlarmStatus, 'alarm'> & Partial<Pick<AlarmStatus, 'tags' | 'devices'>>;

/** Returns the alarm's own tag, or the outputs that it is about. */
export function tagsOfAlarm({ alarm, tags = [] }: Subject): readonly string[] {
  const own = tagOfAlarm(alarm);
  return tags.length > 0 || !own ? tags : [own];
}

/** Returns the names of the alarm's devices. A name is unique in a site. */
export function devicesOfAlarm(subject: Subject): string[] {
  const { alarm, devices = [] } = subject;
  const paths = devices.length > 0 ? devices : tagsOfAlarm(subject);
  const names = paths.map((path) => path.split('/')[1] ?? '');
  if (names.length > 0) return [...new Set(names)];

  const [area, device = ''] = alarm.split('/');
  const named = area === 'system' ? deviceOfSystemAlarm(alarm) : area !== 'interlock' && device;
  return named ? [named] : [];
}

/** Returns the interlock if this is the alarm about its trip, and else an empty string. */
export function trippedInterlockOf({ alarm }: Subject): string {
  const [area, name = '', kind] = alarm.split('/');
  return area === 'interlock' && kind === 'tripped' ? name : '';
}
