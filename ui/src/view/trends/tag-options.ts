// Lists, searches and suggests the tags that can be plotted. This module does no I/O.

import { isBookkeeping, isHiddenFromSearch } from '../../data/bookkeeping';
import { parseFilter } from '../../data/filter';
import { leadingGroups } from '../../data/importance';
import { bestFirst, namesOfTag } from '../../data/search';
import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';
import { nameOfTag, tagOfAlarm } from '../../format/alarm';

/** The number of suggested lanes. Each has up to three tags, and a plot has up to ten. */
const LANES_MAX = 3;

export interface TagOption {
  tag: string;
  title: string;
  description: string;
  unit: string;
}

/** Returns all numeric tags, sorted by name. */
export function tagOptions(site: Site | undefined): TagOption[] {
  const choices = Object.entries(site?.devices ?? {}).flatMap(([device, { segment, tags }]) =>
    Object.entries(tags)
      .filter(([, { type }]) => !type.startsWith('string'))
      .map(([name, { description, unit }]) => ({
        tag: `${segment}/${device}/${name}`,
        title: nameOfTag(device, name, site),
        description,
        unit,
      })),
  );
  return choices.sort((a, b) => (a.tag < b.tag ? -1 : 1));
}

/** Returns the tags that match a filter in the syntax of the tag table, best first. */
export function searchTagOptions(
  choices: readonly TagOption[],
  site: Site | undefined,
  text: string,
): TagOption[] {
  const { test } = parseFilter(text);
  const device = (tag: string) => site?.devices[tag.split('/')[1] ?? '']?.description ?? '';
  const context = ({ tag }: TagOption) => ({
    trust: () => 'good' as const,
    alarm: () => undefined,
    device: () => device(tag),
  });
  const matches = choices.filter((choice) => {
    const description = `${choice.title} ${choice.description}`;
    const isMatch = test({ tag: choice.tag, description, owner: '' }, context(choice));
    return isMatch && !isHiddenFromSearch(choice.tag, text, site);
  });

  return bestFirst(matches, text, ({ tag, title }) => namesOfTag(tag, title));
}

/**
 * Suggests what to plot, as a group of tags for each lane: the tags with active alarms, in the
 * site's order, then the most important measurements.
 */
export function suggested(site: Site, alarms: readonly AlarmStatus[]): string[][] {
  const known = new Set(tagOptions(site).map(({ tag }) => tag));
  const alarmed = alarms
    .filter(({ active }) => active)
    .map(({ alarm }) => tagOfAlarm(alarm))
    .filter((tag) => known.has(tag) && !isBookkeeping(tag, site));
  const leading = leadingGroups(site, LANES_MAX)
    .map((tags) => tags.filter((tag) => !alarmed.includes(tag)))
    .filter((tags) => tags.length > 0);

  const alone = [...new Set(alarmed)].map((tag) => [tag]);
  return [...alone, ...leading].slice(0, LANES_MAX);
}
