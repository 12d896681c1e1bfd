import { expect, it } from 'vitest';
import { sectionsOf } from './sections';

const titlesOf = (...names: string[]) =>
  sectionsOf(names.map((name) => ({ name, title: name }))).map(
    ({ title, pages }) => `${title}: ${pages.map(({ name }) => name).join(' ')}`,
  );

it('puts the pages about what happened under one entry, which opens the logbook', () => {
  expect(titlesOf('audit', 'commands', 'logbook', 'cluster', 'people')).toEqual([
    'Logbook: logbook commands audit',
    'System: cluster people',
  ]);
});

it('names an entry after its only visible page', () => {
  expect(titlesOf('cluster', 'tags')).toEqual(['tags: tags', 'cluster: cluster']);
});

it('gives a page without a place its own entry', () => {
  expect(titlesOf('new', 'alarms')).toEqual(['alarms: alarms', 'new: new']);
});
