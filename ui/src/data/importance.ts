// Estimates which tags say most about the lab, from the care that their configuration received. The
// overview and the first trends page show those. This module does no I/O.

import { priorityOf } from '../format/alarm';
import { Access, type Site, type Tag } from '../gen/labkeeper/v1/site_pb.js';
import { isProgram } from './bookkeeping';

export interface RankedTag {
  /** "segment/device/tag". */
  path: string;
  segment: string;
  device: string;
  name: string;
  config: Tag;
}

/** The points for each sign that a measurement matters. */
const POINTS = {
  measurement: 1,
  scale: 2,
  readback: 2,
  title: 1,
  description: 1,
  computed: 1,
  /** Without a unit, a number is usually a counter or a code. A percentage is often an output. */
  plainNumber: -2,
};
/** The points for an alarm, from the priority "critical" to "low". */
const ALARM_POINTS = [5, 4, 3, 2.5];
/** A setting ranks below a measurement with a scale, and above one with only a description. */
const SETTING_POINTS = 2.25;
/** A switch or a text without an alarm ranks below every number. */
const STATE_POINTS = -2;
/** More curves in a lane would leave no room for their legend. */
const RELATED_MAX = 3;

const cache = new WeakMap<Site, RankedTag[]>();

/**
 * Returns the site's tags, most important first. Actions and the tags of programs are left out. The
 * list is built once for each version of the configuration.
 */
export function rankedTags(site: Site): readonly RankedTag[] {
  const cached = cache.get(site);
  if (cached) return cached;

  const scored = Object.entries(site.devices).flatMap(([device, { segment, tags }]) => {
    if (isProgram(`${segment}/${device}`, site)) return [];

    const readbacks = new Set(Object.values(tags).map(({ verify }) => verify?.readback));
    return Object.entries(tags)
      .filter(([, config]) => !config.action)
      .map(([name, config]) => ({
        tag: { path: `${segment}/${device}/${name}`, segment, device, name, config },
        points: pointsOf(config, readbacks.has(name)),
      }));
  });
  const ranked = scored
    .sort((a, b) => b.points - a.points || (a.tag.path < b.tag.path ? -1 : 1))
    .map(({ tag }) => tag);

  cache.set(site, ranked);
  return ranked;
}

/**
 * Returns up to `count` groups of tags that are worth a plot. Each segment gets a group before any
 * gets a second one. A group has tags that can share an axis, such as the zones of a furnace.
 */
export function leadingGroups(site: Site, count: number): string[][] {
  const numbers = rankedTags(site).filter(({ config }) => isPlottable(config));
  const measurements = numbers.filter(({ config }) => isMeasurement(config));
  let remaining = measurements.length > 0 ? measurements : numbers;

  const groups: string[][] = [];
  const usedSegments = new Set<string>();
  while (groups.length < count) {
    const leader = remaining.find(({ segment }) => !usedSegments.has(segment)) ?? remaining[0];
    if (!leader) break;

    const related = remaining.filter((tag) => tag === leader || areRelated(tag, leader));
    groups.push(related.slice(0, RELATED_MAX).map(({ path }) => path));
    usedSegments.add(leader.segment);
    remaining = remaining.filter((tag) => !related.includes(tag));
  }
  return groups;
}

/** Returns a device's most important number, followed by those that can share its axis. */
export function leadingGroupOf(site: Site, device: string): string[] {
  const numbers = rankedTags(site).filter(
    (tag) => tag.device === device && isPlottable(tag.config),
  );
  const leader = numbers.find(({ config }) => isMeasurement(config)) ?? numbers[0];
  const related = numbers.filter((tag) => tag === leader || (leader && areRelated(tag, leader)));
  return related.slice(0, RELATED_MAX).map(({ path }) => path);
}

function areRelated(a: RankedTag, b: RankedTag): boolean {
  const [first, second] = [a.config.display, b.config.display];
  const haveSameScale =
    first?.max !== undefined && first.max === second?.max && first.min === second.min;
  return haveSameScale && a.device === b.device && a.config.unit === b.config.unit;
}

function pointsOf(tag: Tag, isReadback: boolean): number {
  const alarmPoints = tag.alarms.map(
    ({ priority }) => ALARM_POINTS[(priorityOf(priority) ?? 4) - 1] ?? 0,
  );
  const alarm = Math.max(0, ...alarmPoints);
  if (!isNumber(tag)) return alarm || STATE_POINTS;
  if (!isMeasurement(tag)) return alarm + SETTING_POINTS;

  let points = alarm + POINTS.measurement;
  if (tag.display?.max !== undefined) points += POINTS.scale;
  if (isReadback) points += POINTS.readback;
  if (tag.display?.title) points += POINTS.title;
  if (tag.description) points += POINTS.description;
  if (tag.expr !== undefined) points += POINTS.computed;
  if (alarm === 0 && ['', '%'].includes(tag.unit)) points += POINTS.plainNumber;
  return points;
}

function isNumber({ type, labels }: Tag): boolean {
  return type !== 'bool' && !type.startsWith('string') && Object.keys(labels).length === 0;
}

function isMeasurement({ access }: Tag): boolean {
  return access !== Access.READ_WRITE && access !== Access.WRITE;
}

/** Checks whether a tag is a number that is read all the time, and so has a curve. */
function isPlottable(tag: Tag): boolean {
  return isNumber(tag) && tag.access !== Access.WRITE && !tag.onRequest && !tag.array;
}
