import { expect, it } from 'vitest';
import { fastSelectors, mergeSelectors } from './subscription';

it('merges the views’ selectors, sorted and without duplicates', () => {
  expect(mergeSelectors([['cryo/*/flow', 'gas'], ['cryo/*/flow']])).toEqual(['cryo/*/flow', 'gas']);
  expect(mergeSelectors([['gas'], ['cryo/*/flow']])).toEqual(['cryo/*/flow', 'gas']);
});

it('subscribes to everything if one view does, or if there are too many selectors', () => {
  expect(mergeSelectors([['gas'], ['**']])).toEqual(['**']);
  expect(mergeSelectors([Array.from({ length: 65 }, (_, i) => `gas/bottle-${i}`)])).toEqual(['**']);
});

it('uses a selector that matches nothing if no view needs tags', () => {
  expect(mergeSelectors([])).toEqual(['-']);
});

it('selects named and visible tags for the fast rate', () => {
  expect(fastSelectors([['**'], ['gas/*/flow', 'cryo/a/b']], ['laser/a/x', 'cryo/a/b'])).toEqual([
    'cryo/a/b',
    'gas/*/flow',
    'laser/a/x',
  ]);
  const rows = Array.from({ length: 100 }, (_, i) => `gas/a/${i}`);
  expect(fastSelectors([['**'], ['cryo/a/b']], rows)).toEqual(['cryo/a/b', ...rows.slice(0, 63)]);
});
