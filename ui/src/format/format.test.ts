import { describe, expect, it } from 'vitest';
import { Access } from '../gen/labkeeper/v1/site_pb.js';
import { Quality } from '../gen/labkeeper/v1/value_pb.js';
import {
  formatBound,
  formatDelta,
  formatExact,
  formatInteger,
  formatNumber,
  formatUnit,
  formatTagValue,
} from './number';
import { trustOf } from './quality';
import { formatAge, formatClock, formatDate, formatDay, formatSpan } from './time';

describe('numbers', () => {
  const cases: [number, string][] = [
    [0, '0.000'],
    [4.2, '4.200'],
    [21.374, '21.37'],
    [851.25, '851.3'],
    [1012.44, '1012.4'],
    [-0.35, '−0.3500'],
    [0.01249, '0.01249'],
    [10_000_014.8, '10000014.8'],
    [0.0012, '1.200e−3'],
    [3.1e-9, '3.100e−9'],
    [1.9e12, '1.900e+12'],
    [Number.NaN, '—'],
    [Infinity, '∞'],
  ];
  it.each(cases)('%d reads %s', (value, text) => expect(formatNumber(value)).toBe(text));

  it('keeps its width while it moves within a decade', () => {
    const widths = new Set(
      Array.from({ length: 500 }, (_, i) => formatNumber(20 + i / 100).length),
    );
    expect(widths.size).toBe(1);
  });

  it('adds no zeros to a typed number, and drops the noise of arithmetic', () => {
    const values = [
      2.5,
      100,
      0,
      -4.2,
      1e-9,
      12.345678,
      12.027110021999999,
      0.1 + 0.2,
      1e10 + 0.125,
    ];
    expect(values.map(formatExact).join(' ')).toBe(
      '2.5 100 0 −4.2 1e−9 12.345678 12.02711 0.3 10000000000.125',
    );

    expect(formatExact(193.41448900000002)).toBe('193.414489');

    const setting = { type: 'f64', access: Access.READ_WRITE };
    expect([2.5, 2.50004].map((value) => formatTagValue(value, setting))).toEqual(['2.5', '2.500']);
  });

  it('groups whole numbers and signs differences', () => {
    expect(formatInteger(48_213)).toBe('48\u2009213');
    expect(formatInteger(18_446_744_073_709_551_615n)).toBe(
      '18\u2009446\u2009744\u2009073\u2009709\u2009551\u2009615',
    );
    expect([formatInteger(0), formatInteger(999), formatInteger(-1000)]).toEqual([
      '0',
      '999',
      '−1\u2009000',
    ]);
    expect([formatDelta(0.3), formatDelta(-2), formatDelta(0)]).toEqual(['+0.3', '−2', '0']);
    expect([formatBound(5), formatBound(0.1 + 0.2), formatBound(-1e-9)]).toEqual([
      '5',
      '0.3',
      '−1e−9',
    ]);
    expect([formatUnit('degC'), formatUnit('mbar')]).toEqual(['°C', 'mbar']);
  });
});

describe('times', () => {
  it('are short, and constant below a second', () => {
    const ages = [0, 999, 1_000, 9_999, 14_200, 61_000, 3_700_000, 47 * 3_600_000, 49 * 3_600_000];
    expect(ages.map(formatAge)).toEqual([
      '< 1 s',
      '< 1 s',
      '1.0 s',
      '9.9 s',
      '14 s',
      '1 min',
      '1 h',
      '47 h',
      '2 d',
    ]);
    expect(formatSpan(840)).toBe('0.8 s');
  });

  it('are UTC', () => {
    const at = Date.UTC(2026, 10, 22, 16, 24, 5, 102);
    expect([formatClock(at), formatClock(at, true), formatDay(at)]).toEqual([
      '16:24:05',
      '16:24:05.102',
      '11-22 16:24',
    ]);
    expect(formatDate(at)).toBe('2026-11-22 16:24:05 UTC');
  });
});

describe('trust', () => {
  const check = (quality: number, ageMs: number, pollMs: number, trust: string) =>
    expect(trustOf(quality, ageMs, pollMs).trust).toBe(trust);

  it('turns stale with age, later for slowly polled tags', () => {
    check(Quality.GOOD, 2_000, 100, 'good');
    check(Quality.GOOD, 2_001, 100, 'stale');
    check(Quality.GOOD, 2_999, 1_000, 'good');
    check(Quality.GOOD, 3_001, 1_000, 'stale');
    check(Quality.UNCERTAIN_OUT_OF_RANGE, 0, 100, 'uncertain');
    check(Quality.UNCERTAIN_OUT_OF_RANGE, 60_000, 100, 'stale');
  });

  it('does not report a bad quality as stale, or an unknown quality as good', () => {
    check(Quality.BAD_TIMEOUT, 60_000, 100, 'bad');
    check(99, 0, 100, 'bad');
  });

  it('has a distinct label for every quality', () => {
    const numbers = Object.values(Quality).filter((each) => typeof each === 'number');
    const texts = numbers.map((quality) => trustOf(quality, 0, 100).text);
    expect(new Set(texts).size).toBe(numbers.length);
  });
});

it('formats a value with its tag’s digits, decimals or labels', () => {
  const withDigits = (digits: number, value: number) =>
    formatTagValue(value, { type: 'f32', display: { digits } });
  expect([
    withDigits(4, 0.01249),
    withDigits(3, 9.996),
    withDigits(2, 1013.4),
    withDigits(3, -3.2e-7),
  ]).toEqual(['0.01249', '10.0', '1013', '−3.20e−7']);
  expect(
    [21.46, -0.01, NaN].map((value) => formatTagValue(value, { display: { decimals: 1 } })),
  ).toEqual(['21.5', '0.0', '—']);
  expect(formatTagValue(1, { type: 'bool', labels: { 0: 'closed', 1: 'open' } })).toBe('open');
});

it('keeps the digits in which the values of a curve differ', () => {
  expect(
    [4.20011, 4.20019].map((value) => formatTagValue(value, { type: 'f64' }, 0.00008)),
  ).toEqual(['4.20011', '4.20019']);
  for (const spread of [0, 1e-15, 3, NaN, -Infinity])
    expect(formatTagValue(4.2, { type: 'f64' }, spread)).toBe('4.200');
  expect(formatTagValue(4.20011, { display: { decimals: 1 } }, 0.00008)).toBe('4.2');
  expect([10_000_014.8, 10_000_015, 10.000012].map(formatBound)).toEqual([
    '10000014.8',
    '10000015',
    '10.000012',
  ]);
});
