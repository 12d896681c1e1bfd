// Lists and searches the site's tags for the tag picker. This module does no I/O.

import { titleOf } from '../../format/alarm';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';

export interface TagChoice {
  tag: string;
  title: string;
  unit: string;
  /** The path and the title, in lower case. */
  names: string;
  /** The same, with the unit and the descriptions of the tag and its device. */
  text: string;
}

const cache = new WeakMap<Site, TagChoice[]>();

/**
 * Returns all tags, sorted by path. The list is built once for each version of the configuration.
 */
export function tagChoices(site: Site | undefined): readonly TagChoice[] {
  if (!site) return [];
  const choices =
    cache.get(site) ??
    Object.entries(site.devices)
      .flatMap(([deviceName, device]) =>
        Object.entries(device.tags).map(([name, { unit, description }]) => {
          const tag = `${device.segment}/${deviceName}/${name}`;
          const title = titleOf(tag, site);
          const names = `${tag} ${title}`.toLowerCase();
          return {
            tag,
            title,
            unit,
            names,
            text: `${names} ${unit} ${description} ${device.description}`.toLowerCase(),
          };
        }),
      )
      .sort((a, b) => (a.tag < b.tag ? -1 : 1));
  cache.set(site, choices);
  return choices;
}

/**
 * Returns the tags that contain every word of the query. Matches in the path or title come before
 * matches in a description.
 */
export function searchTags(choices: readonly TagChoice[], query: string): TagChoice[] {
  const words = query.toLowerCase().match(/[^\s*]+/g) ?? [];
  const hasAll = (text: string) => words.every((word) => text.includes(word));
  return [
    ...choices.filter(({ names }) => hasAll(names)),
    ...choices.filter(({ names, text }) => !hasAll(names) && hasAll(text)),
  ];
}
