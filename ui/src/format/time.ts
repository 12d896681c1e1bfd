// Formats ages and times, and parses typed times. Times are passed as Unix time in ms, and are
// shown in the chosen zone (`zone.svelte.ts`).

import { zone } from './zone.svelte';

const SECOND = 1_000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

/**
 * Formats an age in at most seven characters. All ages below a second look the same, to avoid
 * flicker.
 */
export function formatAge(ms: number): string {
  if (ms < SECOND) return '< 1 s';
  if (ms < 10 * SECOND) return `${(Math.floor(ms / 100) / 10).toFixed(1)} s`;
  if (ms < MINUTE) return `${Math.floor(ms / SECOND)} s`;
  if (ms < HOUR) return `${Math.floor(ms / MINUTE)} min`;
  return ms < 2 * DAY ? `${Math.floor(ms / HOUR)} h` : `${Math.floor(ms / DAY)} d`;
}

/**
 * Formats how long something takes or has taken, such as "40 s" or "1 h 58 min". An age would round
 * the second one down to "1 h".
 */
export function formatDuration(ms: number): string {
  if (ms < 1.5 * MINUTE && ms !== MINUTE) return `${Math.max(1, Math.round(ms / SECOND))} s`;

  const minutes = Math.round(ms / MINUTE);
  if (minutes < 60) return `${minutes} min`;
  if (ms < 2 * DAY) return twoUnits(Math.floor(minutes / 60), 'h', minutes % 60, 'min');

  const hours = Math.round(ms / HOUR);
  return twoUnits(Math.floor(hours / 24), 'd', hours % 24, 'h');
}

function twoUnits(large: number, largeUnit: string, small: number, smallUnit: string): string {
  return small > 0 ? `${large} ${largeUnit} ${small} ${smallUnit}` : `${large} ${largeUnit}`;
}

/** Like `formatDuration`, but with tenths of a second below one minute, such as "0.8 s". */
export function formatSpan(ms: number): string {
  return ms < MINUTE ? `${(ms / SECOND).toFixed(1)} s` : formatDuration(ms);
}

/** Formats a time as "16:24:05", optionally with milliseconds. */
export function formatClock(unixMs: number, withMs = false): string {
  return localIso(unixMs).slice(11, withMs ? 23 : 19);
}

/** Formats a time with its zone, as "16:24:05 CET". */
export function formatZonedClock(unixMs: number): string {
  return `${formatClock(unixMs)} ${zoneLabel(unixMs)}`;
}

/** Formats a time as "11-22 16:24", for lists that span several days. */
export function formatDay(unixMs: number): string {
  return localIso(unixMs).slice(5, 16).replace('T', ' ');
}

/** Formats a time as "2026-11-22 16:24:05 CET". */
export function formatDate(unixMs: number): string {
  return `${formatLocalInput(unixMs).replace('T', ' ')} ${zoneLabel(unixMs)}`;
}

/** Formats a time with its zone, and with its date unless it is on the same day as `nowMs`. */
export function formatMoment(unixMs: number, nowMs: number): string {
  return startOfDay(unixMs) === startOfDay(nowMs) ? formatZonedClock(unixMs) : formatDate(unixMs);
}

/** Formats a time for a `datetime-local` field, as "2026-11-22T16:24:05". */
export function formatLocalInput(unixMs: number): string {
  return localIso(unixMs).slice(0, 19);
}

/**
 * Parses the value of a `datetime-local` or `date` field. Returns NaN if it is not a time. A time
 * that occurs twice is the earlier one, and a time that the clocks skip moves forward by the
 * skipped span. `parts/TimeField.svelte` asks the user in both cases.
 */
export function parseLocalInput(text: string): number {
  const local = parseAsUtc(text);
  return localTimeCandidates(text)[0] ?? local - offsetMs(local - DAY);
}

/**
 * Returns the times that a field's value can mean, in order: two when the clocks go back, and none
 * when they skip it.
 */
export function localTimeCandidates(text: string): number[] {
  const local = parseAsUtc(text);
  const offsets = new Set([offsetMs(local - DAY), offsetMs(local + DAY)]);
  return [...offsets]
    .map((offset) => local - offset)
    .filter((time) => time + offsetMs(time) === local);
}

/**
 * Returns the start of the local day that contains a time. With `days`, it returns the start of a
 * later or an earlier day.
 */
export function startOfDay(unixMs: number, days = 0): number {
  return parseLocalInput(
    new Date(unixMs + offsetMs(unixMs) + days * DAY).toISOString().slice(0, 10),
  );
}

/**
 * Returns the IANA name of the chosen zone. It is UTC if this browser does not know the site's
 * zone.
 */
export function currentZone(): string {
  const name = zone.choice === 'own' ? zone.own : zone.choice === 'site' ? zone.site : '';
  return name && isKnownZone(name) ? name : 'UTC';
}

/** Checks whether this browser knows a zone. */
export function isKnownZone(name: string): boolean {
  return cached(name, () => {
    try {
      return Boolean(new Intl.DateTimeFormat('en', { timeZone: name }));
    } catch {
      return false;
    }
  });
}

/** Returns the short name of the chosen zone at a time, such as "UTC", "CEST" or "UTC+9". */
export function zoneLabel(unixMs = Date.now()): string {
  if (currentZone() === 'UTC') return 'UTC';
  // Each locale has abbreviations only for the zones of its own region.
  const names = ['en-GB', 'en-US'].map((locale) => zoneName(unixMs, locale, 'short'));
  return names.find((name) => !/^GMT./.test(name)) ?? (names[0] ?? '').replace('GMT', 'UTC');
}

/** Returns how far the chosen zone is ahead of UTC at a time, in ms. */
export function offsetMs(unixMs: number): number {
  if (currentZone() === 'UTC' || Number.isNaN(unixMs)) return 0;
  const [, sign = '+', hours = '0', minutes = '0'] =
    /([+-])(\d+):(\d+)/.exec(zoneName(unixMs, 'en-US', 'longOffset')) ?? [];
  return (sign === '-' ? -1 : 1) * (Number(hours) * HOUR + Number(minutes) * MINUTE);
}

function localIso(unixMs: number): string {
  return new Date(unixMs + offsetMs(unixMs)).toISOString();
}

function parseAsUtc(text: string): number {
  return /^\d{4}-\d\d-\d\d(T|$)/.test(text)
    ? Date.parse(text.includes('T') ? `${text}Z` : text)
    : NaN;
}

/** Zones change their offset only at multiples of this span. */
const TRANSITION_STEP = 15 * MINUTE;

function zoneName(unixMs: number, locale: string, timeZoneName: 'short' | 'longOffset'): string {
  const timeZone = currentZone();
  const key = `${timeZone} ${locale} ${timeZoneName}`;
  return cached(`${key} ${Math.floor(unixMs / TRANSITION_STEP)}`, () => {
    const format = cached(key, () => new Intl.DateTimeFormat(locale, { timeZone, timeZoneName }));
    return format.formatToParts(unixMs).find(({ type }) => type === 'timeZoneName')?.value ?? '';
  });
}

/**
 * Enough for the offsets of a month. `Intl` is too slow to be called for each cell of a table in
 * each frame.
 */
const CACHE_SIZE_MAX = 4_000;
const cache = new Map<string, unknown>();

function cached<T>(key: string, compute: () => T): T {
  if (cache.size > CACHE_SIZE_MAX) cache.clear();
  if (!cache.has(key)) cache.set(key, compute());
  return cache.get(key) as T;
}
