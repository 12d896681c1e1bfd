// Derives each device's health and worst alarm from its tags. This module does no I/O.

import { devicesOfAlarm } from '../../data/alarm-equipment';
import { worstFirst } from '../../data/alarms';
import type { Scale } from '../../data/bands';
import { formatBound } from '../../format/number';
import type { Trust } from '../../format/quality';
import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
import { Access, type Site } from '../../gen/labkeeper/v1/site_pb.js';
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

/** Nothing is read from a device without tags, so its connection is unknown. */
export const NO_TAGS: Health = { trust: 'uncertain', text: 'No tags' };

/** Returns the "segment/device" part of a path. A bare device name is returned unchanged. */
export function deviceOf(path: string): string {
  return path.split('/').slice(0, 2).join('/');
}

/**
 * Checks whether a tag's quality shows its device's health. An action has no reading, and a tag
 * that is read on request is often stale.
 */
export function isPolled({ access, onRequest }: Pick<TagReading, 'access' | 'onRequest'>): boolean {
  return access !== Access.WRITE && !onRequest;
}

/**
 * Returns all devices, sorted by segment and name. `trustOf` returns the current health of the tag
 * with that id. `configured` also has the devices without tags, which have no readings.
 */
export function devicesOf(
  readings: readonly TagReading[],
  trustOf: (id: number) => Health,
  alarms: readonly AlarmStatus[],
  quarantined: ReadonlyMap<string, string>,
  configured: Site['devices'] = {},
): Device[] {
  const mildestFirst = [...worstFirst(alarms)].reverse();
  const worst = new Map(
    mildestFirst.flatMap((alarm) => devicesOfAlarm(alarm).map((name) => [name, alarm] as const)),
  );
  const byPath = new Map<string, { owner: string; tags: Health[]; otherTags: Health[] }>();
  readings.forEach((reading, id) => {
    const { tag, owner } = reading;
    const path = deviceOf(tag);
    const device = byPath.get(path) ?? { owner, tags: [], otherTags: [] };
    (isPolled(reading) ? device.tags : device.otherTags).push(trustOf(id));
    byPath.set(path, device);
  });

  for (const [name, { segment, tags }] of Object.entries(configured)) {
    const path = `${segment}/${name}`;
    if (Object.keys(tags).length === 0 && !byPath.has(path))
      byPath.set(path, { owner: '', tags: [], otherTags: [NO_TAGS] });
  }

  return [...byPath]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([path, { owner, tags, otherTags }]) => ({
      path,
      owner,
      health: healthOf(
        tags.length > 0 ? tags : otherTags,
        quarantined.get(path.split('/')[1] ?? ''),
      ),
      alarm: worst.get(path.split('/')[1] ?? ''),
    }));
}

/**
 * Describes the normal range: "590 to 640", or "above 6" for a single limit. Empty if there are no
 * limits.
 */
export function describeNormalRange(scale: Scale | undefined): string {
  if (!scale?.normal) return '';
  const [from, to] = scale.normal.map(formatBound);
  const [hasLowLimit, hasHighLimit] = (['below', 'above'] as const).map((alarmSide) =>
    scale.bounds.some(({ side }) => side === alarmSide),
  );
  return hasLowLimit && hasHighLimit
    ? `${from} to ${to}`
    : hasLowLimit
      ? `above ${from}`
      : `below ${to}`;
}

/**
 * Combines the health of a device's tags. `quarantined` is the reason for its quarantine, if any.
 */
export function healthOf(tags: readonly Health[], quarantined: string | undefined): Health {
  if (quarantined !== undefined) return { trust: 'bad', text: 'Quarantined' };
  const notGood = tags.filter(({ trust }) => trust !== 'good');
  const [first] = notGood;
  if (!first) return { trust: 'good', text: 'Good' };
  // If all tags have the same problem, such as a timeout or no owner, it is the device's problem.
  if (notGood.length === tags.length && notGood.every(({ text }) => text === first.text))
    return first;
  return { trust: 'uncertain', text: `${notGood.length} of ${tags.length} not good` };
}
