// Chooses the few tags that represent a segment on its card. This module does no I/O.

import { isBookkeeping } from '../../data/bookkeeping';
import { rankedTags } from '../../data/importance';
import { describeTag, priorityOf } from '../../format/alarm';
import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';

export interface KeyTag {
  /** "segment/device/tag". */
  tag: string;
  name: string;
  /** The device name if another key tag has the same name, and otherwise empty. */
  device: string;
}

/** The rank of a diagnostic alarm, after the priorities 1 to 4. */
const NO_PRIORITY = 5;

/** How many tags a card has room for, so that six cards and the list of alarms fit a screen. */
export function tagsPerCard(segments: number): number {
  return segments > 3 ? 3 : 6;
}

/**
 * Returns a segment's key tags: those with an active alarm, then the most important ones. The card
 * names the alarm of a program's bookkeeping tag without that tag's value.
 */
export function keyTagsOf(
  site: Site,
  segment: string,
  alarms: ReadonlyMap<string, AlarmStatus>,
  count: number,
): KeyTag[] {
  const rankOf = ({ priority }: AlarmStatus) => priorityOf(priority) ?? NO_PRIORITY;
  const alarmed = [...alarms]
    .filter(([tag]) => tag.startsWith(`${segment}/`) && !isBookkeeping(tag, site))
    .sort(([a, first], [b, second]) => rankOf(first) - rankOf(second) || (a < b ? -1 : 1))
    .map(([tag]) => tag);
  const important = rankedTags(site)
    .filter((tag) => tag.segment === segment)
    .slice(0, count)
    .map(({ path }) => path);

  const chosen = [...new Set([...alarmed, ...important])]
    .slice(0, count)
    .map((tag) => ({ tag, ...describeTag(tag, site) }));
  const isUnique = (name: string) =>
    chosen.filter(({ displayName }) => displayName === name).length === 1;
  return chosen.map(({ tag, displayName, source }) => ({
    tag,
    name: displayName,
    device: isUnique(displayName) ? '' : source,
  }));
}
