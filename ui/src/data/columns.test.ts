import { describe, expect, it } from 'vitest';
import { type Column, layOut } from './columns';

const COLUMNS: Column[] = [
  { name: 'tag', title: 'Tag', digits: 20, fullDigits: 30 },
  { name: 'value', title: 'Value', digits: 8 },
  { name: 'age', title: 'Age', digits: 6, hideOrder: 2 },
  { name: 'owner', title: 'Owner', digits: 10, hideOrder: 1 },
];
const shown = (width: number) => {
  const { shown, isStacked } = layOut(COLUMNS, width, 10);
  return `${shown.map(({ name }) => name).join(' ')}${isStacked ? ', stacked' : ''}`;
};

describe('the columns of a table', () => {
  it('are hidden entirely, least important first', () => {
    expect([900, 680].map(shown)).toEqual(['tag value age owner', 'tag value age owner']);
    expect([670, 250, 175, 100].map(shown)).toEqual([
      'tag value age owner, stacked',
      'tag value age, stacked',
      'tag value age, stacked',
      'tag value, stacked',
    ]);
  });
  it('are all shown until the width is known', () => {
    expect(shown(0)).toBe('tag value age owner');
  });
  it('are never narrower than their content', () => {
    expect(layOut(COLUMNS, 900, 10).tracks).toBe(
      'minmax(212px, 312px) minmax(92px, 8fr) minmax(72px, 6fr) minmax(112px, 10fr)',
    );
    expect(layOut(COLUMNS, 100, 10).tracks).toBe('minmax(max-content, 1fr)');
  });
});
