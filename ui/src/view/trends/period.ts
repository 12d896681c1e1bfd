// The period that a plot shows: zooming, panning, and its form in a URL. This module does no I/O.

import type { Span } from '../../data/series';
import { formatLocalInput, parseLocalInput, startOfDay } from '../../format/time';
import type { Route } from '../route';
import { DAY, type Window, windowNamed } from '../windows';

/**
 * A second shows single samples of the fastest tags. Ten years is longer than the rollups of most
 * sites reach.
 */
export const LENGTH_MS_MIN = 1_000;
export const LENGTH_MS_MAX = 3_653 * DAY;

const UNITS = [
  ['d', 'day', DAY],
  ['h', 'hour', 3_600_000],
  ['min', 'minute', 60_000],
  ['s', 'second', 1_000],
] as const;

/** Returns the window of a length in whole seconds. A screen's card can have any length. */
export function windowOfLength(ms: number): Window {
  const [symbol, word, unitMs] = UNITS.find(([, , unitMs]) => ms % unitMs === 0) ?? UNITS[3];
  const count = ms / unitMs;
  return { name: `${count} ${symbol}`, text: count === 1 ? word : `${count} ${word}s`, ms };
}

/** Parses a window such as "90 min". */
export function parseWindow(name: string): Window {
  const [, count, symbol] = /^(\d+) ?(\w+)$/.exec(name) ?? [];
  const ms = Number(count) * (UNITS.find(([each]) => each === symbol)?.[2] ?? NaN);
  return ms >= LENGTH_MS_MIN && ms <= LENGTH_MS_MAX ? windowOfLength(ms) : windowNamed('');
}

/** Returns the zoomed span of a route, or undefined if the route shows its window. */
export function zoomOf({ from = '', to = '' }: Pick<Route, 'from' | 'to'>): Span | undefined {
  const span = { from: Date.parse(from), to: Date.parse(to) };
  return span.from >= 0 && span.from < span.to ? limited(span, Infinity) : undefined;
}

/**
 * Returns the length of the period that a route has chosen for all plots of its page, or else
 * `defaultMs`.
 */
export function lengthOf(route: Pick<Route, 'window' | 'from' | 'to'>, defaultMs: number): number {
  const zoom = zoomOf(route);
  if (zoom) return zoom.to - zoom.from;
  return route.window ? parseWindow(route.window).ms : defaultMs;
}

/**
 * Returns the route's fields for a zoomed span, or those that end the zoom. Milliseconds are kept
 * only where they are visible.
 */
export function zoomRoute(span: Span | undefined): Pick<Route, 'from' | 'to'> {
  if (!span) return { from: '', to: '' };
  const resolution = span.to - span.from > 300_000 ? 1_000 : 1;
  const format = (time: number) =>
    new Date(Math.round(time / resolution) * resolution).toISOString().replace('.000', '');
  return { from: format(span.from), to: format(span.to) };
}

/** Returns the time at a position from 0 (left) to 1. */
export function timeAt({ from, to }: Span, position: number): number {
  return from + position * (to - from);
}

/**
 * Returns the span that is `factor` times as long, in which the time at position `anchor` has moved
 * to position `target`.
 */
export function zoomed(span: Span, factor: number, anchor = 0.5, target = anchor): Span {
  const length = Math.max(LENGTH_MS_MIN, Math.min(LENGTH_MS_MAX, (span.to - span.from) * factor));
  const from = timeAt(span, anchor) - target * length;
  return { from, to: from + length };
}

/** Returns the span moved forward by a fraction of its length. */
export function panned(span: Span, fraction: number): Span {
  return zoomed(span, 1, fraction, 0);
}

/** Limits the length of a span, and moves it so that it lies between 1970 and `nowMs`. */
export function limited(span: Span, nowMs: number): Span {
  const { from, to } = span;
  const isAllowed = to - from >= LENGTH_MS_MIN && to - from <= LENGTH_MS_MAX;
  const fitted = isAllowed ? span : zoomed(span, 1);
  const shift = Math.max(-fitted.from, Math.min(0, nowMs - fitted.to));
  return { from: fitted.from + shift, to: fitted.to + shift };
}

/** Returns the latest night in the chosen zone, from 18:00 to 08:00 or until now. */
export function lastNight(nowMs: number): Span {
  const at = (days: number, time: string) =>
    parseLocalInput(`${formatLocalInput(startOfDay(nowMs, days)).slice(0, 10)}T${time}`);
  return { from: at(-1, '18:00'), to: Math.min(at(0, '08:00'), nowMs) };
}
