// Lists, searches and suggests the tags that can be plotted. This module does no I/O.

import { parseFilter } from '../../data/filter';
import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';
import { tagOfAlarm } from '../../format/alarm';

/** Number of tags to suggest if none is selected: one per lane. */
const SUGGESTIONS_MAX = 4;

export interface TagOption {
  tag: string;
  /** Its title and its description. */
  description: string;
  unit: string;
  hasAlarms: boolean;
}

/** Returns all numeric tags, sorted by name. */
export function tagOptions(site: Site | undefined): TagOption[] {
  const choices = Object.entries(site?.devices ?? {}).flatMap(([device, { segment, tags }]) =>
    Object.entries(tags)
      .filter(([, { type }]) => !type.startsWith('string'))
      .map(([name, { description, display, unit, alarms }]) => ({
        ...{ tag: `${segment}/${device}/${name}`, unit },
        description: [display?.title, description].filter(Boolean).join(': '),
        hasAlarms: alarms.length > 0,
      })),
  );
  return choices.sort((a, b) => (a.tag < b.tag ? -1 : 1));
}

/** Returns the tags that match a filter, with the same syntax as the tag table. */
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
  return choices.filter((choice) => test({ ...choice, owner: '' }, context(choice)));
}

/**
 * Suggests tags: those with active alarms, in the site's order, then those with configured alarms.
 */
export function suggested(choices: readonly TagOption[], alarms: readonly AlarmStatus[]): string[] {
  const known = choices.map(({ tag }) => tag);
  const withActiveAlarms = alarms
    .filter(({ active }) => active)
    .map(({ alarm }) => tagOfAlarm(alarm));
  const withConfiguredAlarms = choices.filter(({ hasAlarms }) => hasAlarms).map(({ tag }) => tag);
  return [
    ...new Set([
      ...withActiveAlarms.filter((tag) => known.includes(tag)),
      ...withConfiguredAlarms,
      ...known,
    ]),
  ].slice(0, SUGGESTIONS_MAX);
}
