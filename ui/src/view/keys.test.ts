import { expect, it } from 'vitest';
import { shortcutLetters } from './keys';

it('each segment gets a unique letter, preferably its first', () => {
  expect(Object.fromEntries(shortcutLetters(['101', 'cave', 'cryo', 'roof']))).toEqual({
    101: 'a',
    cave: 'c',
    cryo: 'y',
    roof: 'r',
  });
  const many = shortcutLetters(Array.from({ length: 30 }, (_, i) => `hall-${i}`));
  expect([many.size, new Set(many.values()).size]).toEqual([26, 26]);
});
