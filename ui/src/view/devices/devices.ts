// Derives each device's health and worst alarm from its tags. This module does no I/O.

import { isAnnunciated } from '../../data/alarms';
import type { Scale } from '../../data/bands';
import { formatBound } from '../../format/number';
import type { Trust } from '../../format/quality';
import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';

export interface Health {
  trust: Trust;
  text: string;
}

export interface Device {
  /** "segment/device". */
  path: string;
  /** Name of the owning node, or an empty string. */
  owner: string;
  health: Health;
  /** Its most urgent annunciated alarm. */
  alarm: AlarmStatus | undefined;
}

/** Returns the "segment/device" part of a path. A bare device name is returned unchanged. */
export function deviceOf(path: string): string {
  return path.split('/').slice(0, 2).join('/');
}

/** Returns all devices, sorted by segment and name. `trustOf` returns the current health of the tag with that id. */
export function devicesOf(
  readings: readonly TagReading[],
  trustOf: (id: number) => Health,
  alarms: readonly AlarmStatus[],
  quarantined: ReadonlyMap<string, string>,
): Device[] {
  const worst = new Map([...alarms].reverse().flatMap((alarm) => (isAnnunciated(alarm) ? [[deviceOf(alarm.alarm), alarm] as const] : [])));
  const byPath = new Map<string, { owner: string; tags: Health[]; onRequestTags: Health[] }>();
  readings.forEach(({ tag, owner, onRequest }, id) => {
    const path = deviceOf(tag);
    const device = byPath.get(path) ?? { owner, tags: [], onRequestTags: [] };
    // A tag that is read on request is usually stale, which says nothing about its device.
    (onRequest ? device.onRequestTags : device.tags).push(trustOf(id));
    byPath.set(path, device);
  });
  return [...byPath]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([path, { owner, tags, onRequestTags }]) => ({
      path,
      owner,
      health: healthOf(tags.length > 0 ? tags : onRequestTags, quarantined.get(path.split('/')[1] ?? '')),
      alarm: worst.get(path),
    }));
}

/** Describes the normal range: "590 to 640", or "above 6" for a single limit. Empty if there are no limits. */
export function describeNormalRange(scale: Scale | undefined): string {
  if (!scale?.normal) return '';
  const [from, to] = scale.normal.map(formatBound);
  const [hasLowLimit, hasHighLimit] = (['below', 'above'] as const).map((alarmSide) => scale.bounds.some(({ side }) => side === alarmSide));
  return hasLowLimit && hasHighLimit ? `${from} to ${to}` : hasLowLimit ? `above ${from}` : `below ${to}`;
}

/** Combines the health of a device's tags. `quarantined` is the reason for its quarantine, if any. */
export function healthOf(tags: readonly Health[], quarantined: string | undefined): Health {
  if (quarantined !== undefined) return { trust: 'bad', text: 'Quarantined' };
  const notGood = tags.filter(({ trust }) => trust !== 'good');
  const [first] = notGood;
  if (!first) return { trust: 'good', text: 'Good' };
  // If all tags have the same problem, such as a timeout or no owner, it is the device's problem.
  if (notGood.length === tags.length && notGood.every(({ text }) => text === first.text)) return first;
  return { trust: 'uncertain', text: `${notGood.length} of ${tags.length} not good` };
}
