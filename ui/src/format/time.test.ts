import { afterEach, beforeEach, expect, it } from 'vitest';
import {
  currentZone,
  formatDate,
  formatDuration,
  formatMoment,
  localTimeCandidates,
  parseLocalInput,
  startOfDay,
  zoneLabel,
} from './time';
import { zone } from './zone.svelte';

const utc = (text: string) => Date.parse(`${text}Z`);

beforeEach(() => Object.assign(zone, { choice: 'site', site: 'Europe/Berlin' }));
afterEach(() => Object.assign(zone, { choice: 'site', site: '' }));

it('shows a time in the chosen zone, with the name that the zone has at that time', () => {
  expect(formatDate(utc('2026-01-31T23:30:00'))).toBe('2026-02-01 00:30:00 CET');
  expect(formatMoment(utc('2026-07-01T10:00:00'), utc('2026-07-01T20:00:00'))).toBe(
    '12:00:00 CEST',
  );
  zone.site = 'America/St_Johns';
  expect(formatDate(utc('2026-01-01T03:00:00'))).toMatch(/^2025-12-31 23:30:00 /);
  zone.choice = 'utc';
  expect(formatDate(0)).toBe('1970-01-01 00:00:00 UTC');
});

it('falls back to UTC, and says so, if the browser does not know the site’s zone', () => {
  zone.site = 'Mars/Olympus';
  expect([currentZone(), zoneLabel(0), formatDate(0)]).toEqual([
    'UTC',
    'UTC',
    '1970-01-01 00:00:00 UTC',
  ]);
});

it('finds two times when the clocks go back, and none when they skip an hour', () => {
  expect(localTimeCandidates('2026-10-25T02:30')).toEqual([
    utc('2026-10-25T00:30'),
    utc('2026-10-25T01:30'),
  ]);
  expect(localTimeCandidates('2026-03-29T02:30')).toEqual([]);
  expect(parseLocalInput('2026-03-29T02:30')).toBe(utc('2026-03-29T01:30'));
  expect(parseLocalInput('2026-03-29T12:00:05')).toBe(utc('2026-03-29T10:00:05'));
  expect(['', 'noon', '2026-13-01T00:00'].map(parseLocalInput)).toEqual([NaN, NaN, NaN]);
});

it('knows that a local day can have 25 hours', () => {
  const noon = utc('2026-10-25T12:00');
  expect([startOfDay(noon), startOfDay(noon, 1)]).toEqual([
    utc('2026-10-24T22:00'),
    utc('2026-10-25T23:00'),
  ]);
});

it.each([
  [400, '1 s'],
  [60_000, '1 min'],
  [75_000, '75 s'],
  [172_000, '3 min'],
  [118 * 60_000, '1 h 58 min'],
  [119.6 * 60_000, '2 h'],
  [71 * 3_600_000, '2 d 23 h'],
])('a duration of %i ms is %s', (ms, text) => expect(formatDuration(ms)).toBe(text));
