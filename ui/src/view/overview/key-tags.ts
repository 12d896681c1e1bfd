// Chooses the few tags that represent a segment on its card. This module does no I/O.

import { nameOfTag, priorityOf } from '../../format/alarm';
import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
import { Access, type Site, type Tag } from '../../gen/labkeeper/v1/site_pb.js';

export interface KeyTag {
  /** "segment/device/tag". */
  tag: string;
  name: string;
  /** The device name if another key tag has the same name, and otherwise empty. */
  device: string;
}

/** Ranks, lowest first. A tag with an active alarm has that alarm's priority, 1 to 4. */
const NO_PRIORITY = 5;
const [HAS_ALARMS, HAS_LIMITS, IS_NUMBER, IS_OTHER] = [10, 20, 30, 40];

/** How many tags a card has room for, so that six cards and the list of alarms fit a screen. */
export function tagsPerCard(segments: number): number {
  return segments > 3 ? 3 : 6;
}

/**
 * Returns a segment's key tags: those with an active alarm, then those with configured alarms, then
 * writable numbers, then other numbers. Actions and a procedure's tags count only with an active
 * alarm, because they say little about the lab.
 */
export function keyTagsOf(
  site: Site,
  segment: string,
  alarms: ReadonlyMap<string, AlarmStatus>,
  count: number,
  isProcedure = (_path: string) => false,
): KeyTag[] {
  const chosen = Object.entries(site.devices)
    .filter(([, device]) => device.segment === segment)
    .flatMap(([device, { tags }]) =>
      Object.entries(tags).map(([name, tag]) => ({
        path: `${segment}/${device}/${name}`,
        device,
        name,
        tag,
      })),
    )
    .filter(({ path, tag }) => alarms.has(path) || !(tag.action || isProcedure(path)))
    .map((each) => ({ ...each, rank: rankOf(each.tag, alarms.get(each.path)) }))
    .sort((a, b) => a.rank - b.rank || (a.path < b.path ? -1 : 1))
    .slice(0, count);
  const names = chosen.map(({ device, name }) => nameOfTag(device, name, site));
  const isUnique = (name: string) => names.indexOf(name) === names.lastIndexOf(name);
  return chosen.map((each, at) => ({
    tag: each.path,
    name: names[at] ?? '',
    device: isUnique(names[at] ?? '') ? '' : each.device,
  }));
}

function rankOf({ alarms, limits, access, type }: Tag, alarm: AlarmStatus | undefined): number {
  if (alarm) return priorityOf(alarm.priority) ?? NO_PRIORITY;
  const priorities = alarms.map(({ priority }) => priorityOf(priority) ?? NO_PRIORITY);
  if (priorities.length > 0) return HAS_ALARMS + Math.min(...priorities);
  const isNumber = type !== 'bool' && !type.startsWith('string');
  if (isNumber && (limits || access === Access.READ_WRITE)) return HAS_LIMITS;
  return isNumber ? IS_NUMBER : IS_OTHER;
}
