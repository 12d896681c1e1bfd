// Matches the selectors of a card against the site's tags. A selector is a tag, a device, a segment
// or a glob. This module does no I/O.

import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
import type { Card } from '../../gen/labkeeper/v1/screen_pb.js';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';
import { tagChoices } from '../parts/tag-search';

/**
 * Matches one name. It takes linear time for each `*`, so a pattern with many of them cannot freeze
 * the page.
 */
function nameMatches(pattern: string, name: string): boolean {
  if (!/[*?]/.test(pattern)) return pattern === name;
  let ends = [0];
  for (const symbol of pattern) {
    const first = ends[0];
    if (first === undefined) return false;
    ends =
      symbol === '*'
        ? Array.from({ length: name.length + 1 - first }, (_, i) => first + i)
        : ends
            .filter((at) => at < name.length && (symbol === '?' || symbol === name[at]))
            .map((at) => at + 1);
  }
  return ends.at(-1) === name.length;
}

/**
 * Checks whether a selector matches a path, or one of its parents. The path may be that of a tag or
 * of an alarm.
 */
export function selects(selector: string, path: string): boolean {
  const names = path.split('/');
  if (selector === names[1]) return true;
  let ends = [0];
  for (const part of selector.split('/')) {
    const first = ends[0] ?? Infinity;
    ends =
      part === '**'
        ? [0, 1, 2, 3, 4].filter((at) => at >= first && at <= names.length)
        : ends
            .filter((at) => at < names.length && nameMatches(part, names[at] ?? ''))
            .map((at) => at + 1);
  }
  return ends.length > 0;
}

/** Checks whether a selector matches an alarm, or a tag or a device that it concerns. */
export function selectsAlarm(selector: string, { alarm, tags, devices }: AlarmStatus): boolean {
  return [alarm, ...tags, ...devices].some((path) => selects(selector, path));
}

/** Returns the tags that a selector matches, sorted by path. */
export function tagsMatching(selector: string, site: Site | undefined): string[] {
  const [segment, device = '', name] = selector.split('/');
  if (name === undefined || /[*?]/.test(selector))
    return tagChoices(site).flatMap(({ tag }) => (selects(selector, tag) ? [tag] : []));
  const config = site && Object.hasOwn(site.devices, device) ? site.devices[device] : undefined;
  return config && config.segment === segment && Object.hasOwn(config.tags, name)
    ? [`${segment}/${device}/${name}`]
    : [];
}

/** Returns the selectors of a card that match no tag of the site. */
export function unknownTags({ tag, readback, tags, traces, items }: Card, site: Site): string[] {
  // System alarms and interlocks have no tags.
  const selectors = tags.filter((each) => !/^(system|interlock)(\/|$)/.test(each));
  const named = [
    tag,
    readback,
    ...selectors,
    ...[...traces, ...items].map((each) => each.tag),
    ...items.map((item) => item.operate),
  ];
  return [...new Set(named)].filter((each) => each !== '' && tagsMatching(each, site).length === 0);
}
