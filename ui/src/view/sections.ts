// Groups the pages into the entries of the navigation. The pages of one entry are its tabs. This
// module does no I/O.

import type { IconName } from './parts/icons';

interface Layout {
  title: string;
  icon: IconName;
  /** The names of its pages. The entry opens the first. */
  pages: readonly string[];
  /** Whether it is set apart from the entries for daily work above it. */
  startsGroup?: boolean;
}

export interface Section<Page> extends Omit<Layout, 'pages'> {
  pages: readonly [Page, ...Page[]];
}

const LAYOUT: readonly Layout[] = [
  { title: 'Overview', icon: 'overview', pages: ['overview'] },
  { title: 'Screens', icon: 'screen', pages: ['screens'] },
  { title: 'Devices', icon: 'device', pages: ['devices', 'tags'] },
  { title: 'Trends', icon: 'trend', pages: ['trends'] },
  { title: 'Alarms', icon: 'alarm', pages: ['alarms'] },
  { title: 'Runs', icon: 'play', pages: ['runs'] },
  { title: 'Presets', icon: 'preset', pages: ['presets'] },
  { title: 'Logbook', icon: 'logbook', pages: ['logbook', 'commands', 'audit'] },
  { title: 'Configure', icon: 'edit', pages: ['configure'], startsGroup: true },
  { title: 'System', icon: 'cluster', pages: ['cluster', 'supervision', 'people'] },
];

/**
 * Returns the entries for the pages that a user can see. An entry with only one of them takes its
 * title. A page that is not in the layout gets an entry at the end.
 */
export function sectionsOf<Page extends { name: string; title: string }>(
  pages: readonly Page[],
): Section<Page>[] {
  const placed = new Set(LAYOUT.flatMap((layout) => layout.pages));
  const others = pages
    .filter(({ name }) => !placed.has(name))
    .map(({ name, title }): Layout => ({ title, icon: 'table', pages: [name] }));

  const sections: Section<Page>[] = [];
  for (const layout of [...LAYOUT, ...others]) {
    const visible = layout.pages.flatMap((name) => pages.filter((page) => page.name === name));
    const [first, ...rest] = visible;
    if (!first) continue;

    const title = rest.length === 0 ? first.title : layout.title;
    sections.push({ ...layout, title, pages: [first, ...rest] });
  }
  return sections;
}
