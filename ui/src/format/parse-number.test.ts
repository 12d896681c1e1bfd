import { expect, test } from 'vitest';
import { formatInteger, formatNumber } from './number';
import { parseNumber } from './parse-number';

test('a decimal comma and the numbers that the UI prints are accepted', () => {
  const texts = [
    '0,5',
    ' 1,5 ',
    '0,125',
    '1.500',
    formatNumber(-3.1e-9),
    formatInteger(-1_048_213),
  ];
  expect(texts.map((text) => parseNumber(text).number)).toEqual([
    0.5, 1.5, 0.125, 1.5, -3.1e-9, -1_048_213,
  ]);
});

test.each(['', '1,500', '1,000,000', '1.000,5', '1,000.5', '1 5', '0x10', '5 V', '1e999'])(
  '"%s" is refused',
  (text) => {
    expect(parseNumber(text)).toMatchObject({ number: NaN, problem: expect.stringMatching(/./) });
  },
);

test('no component leaves parsing to the browser', () => {
  const sources = Object.entries(
    import.meta.glob<string>('../view/**/*.svelte', {
      query: '?raw',
      import: 'default',
      eager: true,
    }),
  );
  expect(sources.length).toBeGreaterThan(0);
  expect(
    sources
      .filter(([, text]) => /type="number"|valueAsNumber|parseFloat/.test(text))
      .map(([path]) => path),
  ).toEqual([]);
});
