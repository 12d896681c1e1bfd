// Searches alarms by the words that their rows show, and by their equipment. This module does no I/O.

import { describeLiveAlarm } from '../../format/alarm';
import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';

/** Checks whether each word of the search occurs, in any letter case. */
export function matchesSearch(alarm: AlarmStatus, search: string, site: Site | undefined): boolean {
  if (search === '') return true;

  const { displayName, source } = describeLiveAlarm(alarm, site);
  const texts = [displayName, source, alarm.alarm, alarm.text, ...alarm.devices, ...alarm.tags];
  const text = texts.join(' ').toLowerCase();
  return search
    .toLowerCase()
    .split(/\s+/)
    .every((word) => text.includes(word));
}
