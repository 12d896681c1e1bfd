// Computes the ticks of value axes and of the time axis. This module does no I/O.
//
// uPlot's own ticks are not used. Its logarithmic ticks start at the lower end of the axis, which
// need not be round, and rely on a table that ends at 1e-32. Its time ticks pass through the
// browser's own zone, which can have another daylight saving change.

import { heightOf, powerOfTen, roundUp } from '../../data/axis';
import type { Span } from '../../data/series';
import {
  formatClock,
  formatLocalInput,
  offsetMs,
  parseLocalInput,
  zoneLabel,
} from '../../format/time';
import type { ValueAxis } from './value-axis';

export interface Tick {
  /** From 0 at the bottom or left to 1. */
  position: number;
  /** Empty for a grid line without a label. */
  text: string;
}

/**
 * The least distance between labels, in pixels: a line of text with a gap, and the longest time
 * label with a margin.
 */
const VALUE_SPACE = 19;
const LINE_HEIGHT = 13;
const TIME_SPACE = 80;
/**
 * A decade of this height has room for its nine grid lines, and twice this height for labels at 2
 * and 5.
 */
const DECADE_SPACE = 36;

type Scale = Pick<ValueAxis, 'bottom' | 'top' | 'isLog' | 'labels'>;

const multiples = (from: number, to: number, step: number): number[] => {
  const first = Math.ceil(from / step - 1e-9);
  // The cap matters only for a range that is too narrow for the precision of its numbers.
  const length = Math.min(1_000, Math.floor(to / step + 1e-9) - first + 1);
  return Array.from({ length }, (_, i) => (first + i) * step);
};

/** Returns the ticks of a value axis that is `pixels` high. Their labels do not overlap. */
export function valueTicks(axis: Scale, pixels: number): Tick[] {
  const isWide = axis.isLog && axis.top / axis.bottom > 9.99;
  const ticks = (
    axis.labels ? [...axis.labels] : isWide ? logTicks(axis, pixels) : linearTicks(axis, pixels)
  )
    .map(([value, text]) => ({ position: heightOf(value, axis), text }))
    .filter(({ position }) => position > -1e-6 && position < 1 + 1e-6);
  let labelledAt = -Infinity;
  for (const tick of ticks.filter(({ text }) => text)) {
    if ((tick.position - labelledAt) * pixels < LINE_HEIGHT) tick.text = '';
    else labelledAt = tick.position;
  }
  return ticks;
}

function linearTicks({ bottom, top }: Scale, pixels: number): [number, string][] {
  const step = roundUp((top - bottom) / Math.max(2.5, Math.min(8, pixels / VALUE_SPACE)));
  const largest = Math.max(Math.abs(bottom), Math.abs(top));
  const [stepExponent, exponent] = [step, largest].map((value) =>
    Math.floor(Math.log10(value) + 1e-9),
  ) as [number, number];
  const digits = (count: number) => Math.max(0, Math.min(16, count));
  const format = (value: number) =>
    exponent >= -3 && exponent < 6
      ? value.toFixed(digits(-stepExponent))
      : value.toExponential(digits(exponent - stepExponent));
  // Adding 0 turns −0 into 0.
  return multiples(bottom, top, step).map((value) => [value, tidy(format(value + 0))]);
}

function logTicks({ bottom, top }: Scale, pixels: number): [number, string][] {
  const [low, high] = [Math.log10(bottom), Math.log10(top)];
  const decadePixels = pixels / (high - low);
  const stride = Math.ceil(Math.min(VALUE_SPACE, pixels / 2) / decadePixels);
  const factors = decadePixels >= DECADE_SPACE ? [1, 2, 3, 4, 5, 6, 7, 8, 9] : [1];
  const labelled = decadePixels >= 2 * DECADE_SPACE || high - low < 2 ? [1, 2, 5] : [1];
  const isPlain = low > -3.01 && high < 4.01;
  return multiples(Math.floor(low), high, stride).flatMap((exponent) =>
    factors.map((factor): [number, string] => {
      const text = `${factor}e${exponent + 0}`;
      return [
        factor * powerOfTen(exponent),
        labelled.includes(factor) ? tidy(isPlain ? String(Number(text)) : text) : '',
      ];
    }),
  );
}

function tidy(text: string): string {
  return text
    .replace(/^0(\.0*)?e\+0$/, '0')
    .replace('+', '')
    .replaceAll('-', '−');
}

const SECOND = 1_000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const MONTH = 30 * DAY;
/** Possible intervals between time ticks, in ms. */
const INTERVALS_MS = [
  ...[100, 200, 500],
  ...[SECOND, MINUTE].flatMap((unit) => [1, 2, 5, 10, 15, 30].map((n) => n * unit)),
  ...[1, 2, 3, 6, 12].map((n) => n * HOUR),
  ...[1, 2, 5, 10].map((n) => n * DAY),
  ...[1, 2, 3, 6, 12, 24].map((n) => n * MONTH),
];

/**
 * Returns the ticks of a time axis that is `pixels` wide. They fall on round times of the chosen
 * zone.
 */
export function timeTicks({ from, to }: Span, pixels: number): Tick[] {
  const stepMs = INTERVALS_MS.find((ms) => (ms / (to - from)) * pixels >= TIME_SPACE) ?? 60 * MONTH;
  const offsets = [...new Set([offsetMs(from), offsetMs(to)])];
  const clockTimes = (offset: number) =>
    multiples(from + offset, to + offset, stepMs).flatMap((local) =>
      offsetMs(local - offset) === offset ? local - offset : [],
    );
  const times = (stepMs < DAY ? offsets.flatMap(clockTimes) : calendarTimes(from, to, stepMs)).sort(
    (a, b) => a - b,
  );
  // When the clocks change, two round times can be closer than the interval.
  const spaced = times.filter((time, i) => time - (times[i - 1] ?? -Infinity) > 0.9 * stepMs);
  return spaced.map((time) => {
    const [date = '', clock] = formatLocalInput(time).split('T');
    const isDate = stepMs >= DAY || clock === '00:00:00';
    const clockText = formatClock(time, true).slice(
      0,
      stepMs >= MINUTE ? 5 : stepMs >= SECOND ? 8 : 10,
    );
    const text =
      stepMs >= MONTH ? date.slice(0, 7) : isDate && stepMs >= MINUTE ? date.slice(5) : clockText;
    return {
      position: (time - from) / (to - from),
      text: offsets.length > 1 && !isDate ? `${text} ${zoneLabel(time)}` : text,
    };
  });
}

/** Returns the local midnights at an interval of days or months. */
function calendarTimes(from: number, to: number, stepMs: number): number[] {
  const monthOf = (time: number) =>
    12 * new Date(time).getUTCFullYear() + new Date(time).getUTCMonth();
  const dates =
    stepMs < MONTH
      ? multiples(from - DAY, to + DAY, stepMs)
      : multiples(monthOf(from - DAY), monthOf(to + DAY), stepMs / MONTH).map((month) =>
          Date.UTC(Math.floor(month / 12), month % 12),
        );
  return dates
    .map((date) => parseLocalInput(new Date(date).toISOString().slice(0, 10)))
    .filter((time) => time >= from && time <= to);
}
