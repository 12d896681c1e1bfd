// Lists and searches the site's tags for the tag picker. This module does no I/O.

import { isHiddenFromSearch } from '../../data/bookkeeping';
import { bestFirst, namesOfTag } from '../../data/search';
import { titleOf } from '../../format/alarm';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';

export interface TagChoice {
  tag: string;
  title: string;
  unit: string;
  /** The path, title and unit, and the descriptions of the tag and its device, in lower case. */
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
          return {
            tag,
            title,
            unit,
            text: `${tag} ${title} ${unit} ${description} ${device.description}`.toLowerCase(),
          };
        }),
      )
      .sort((a, b) => (a.tag < b.tag ? -1 : 1));
  cache.set(site, choices);
  return choices;
}

/** Returns the site's tags that contain every word of the query, best first. */
export function searchTags(site: Site | undefined, query: string): TagChoice[] {
  const words = query.toLowerCase().match(/[^\s*]+/g) ?? [];
  const matches = tagChoices(site).filter(
    ({ tag, text }) =>
      words.every((word) => text.includes(word)) && !isHiddenFromSearch(tag, query, site),
  );

  return bestFirst(matches, query, ({ tag, title }) => namesOfTag(tag, title));
}
