// Formats numbers for operators: at least four significant digits, at a width that stays the same
// for small changes.

import { Access, type TagDisplay } from '../gen/labkeeper/v1/site_pb.js';

const DIGITS = 4;
/** Numbers outside this range use scientific notation. */
const PLAIN_MIN = 1e-2;
const PLAIN_MAX = 1e6;
/** A limit has few digits, so it can have more leading zeros. */
const BOUND_MIN = 1e-4;
/**
 * Without configured digits, a number below this keeps all digits before the point. This covers a
 * counter for microwaves.
 */
const WHOLE_MAX = 1e12;
/** The reliable digits of a 32-bit and a 64-bit float. */
const F32_DIGITS = 7;
const F64_DIGITS = 15;
/** The digits that a computed setpoint keeps. A ramp's position, timed in nanoseconds, has more. */
const SWEEP_DIGITS_MAX = 10;
/** A number with at most this many digits was typed or sent as text. Arithmetic leaves more. */
const DECIMAL_DIGITS_MAX = 12;
/**
 * The number of steps into which the digits must divide the spread of a curve. An axis has about as
 * many.
 */
const SPREAD_STEPS = 5;
/** The width of a column of real numbers, in characters: −1.234e−10. */
export const REAL_WIDTH = 10;

const exponentOf = (value: number) => Number(value.toExponential().split('e')[1]);

/** Formats a real number. NaN is an em dash. */
export function formatNumber(value: number, digits = DIGITS): string {
  if (Number.isNaN(value)) return '—';
  if (!Number.isFinite(value)) return value > 0 ? '∞' : '−∞';
  const magnitude = Math.abs(value);
  if (magnitude !== 0 && (magnitude < PLAIN_MIN || magnitude >= WHOLE_MAX))
    return withMinusSigns(value.toExponential(digits - 1));
  return withMinusSigns(value.toFixed(Math.max(1, digits - 1 - exponentOf(value))));
}

/**
 * Returns the digits that tell a value from others within `spread` of it. A spread that is only
 * rounding noise adds none.
 */
function digitsFor(value: number, spread: number, type: string | undefined): number {
  if (!value || !spread) return DIGITS;
  const needed = 1 + exponentOf(value) - exponentOf(spread / SPREAD_STEPS);
  if (!(needed > DIGITS && needed <= F64_DIGITS)) return DIGITS;
  return type === 'f32' ? Math.min(needed, F32_DIGITS) : needed;
}

/**
 * Formats a setpoint with every digit that was typed, and with no other. Added zeros would mislead:
 * in many countries, "2.500" means 2500.
 */
export function formatExact(value: number): string {
  // A longer number was not typed. It was read from a 32-bit register or scaled, and its last
  // digits are binary noise.
  const isLong = String(value).length > F64_DIGITS;
  const exact = isLong ? Number(value.toPrecision(digitsOfLong(value))) : value;

  const formatted = formatNumber(exact);
  const losesDigits = Number.isFinite(exact) && Number(formatted.replaceAll('−', '-')) !== exact;
  return losesDigits ? withMinusSigns(String(exact)) : withoutAddedZeros(formatted);
}

/** Returns the digits to keep of a number whose last digits are noise. */
function digitsOfLong(value: number): number {
  if (Math.fround(value) === value) return F32_DIGITS;

  // A script's sweep leaves noise in the last digit, as in 193.41448900000002.
  const cleaned = Number(value.toPrecision(F64_DIGITS));
  const isShort = Number(value.toPrecision(SWEEP_DIGITS_MAX)) === cleaned;
  const wasTyped = cleaned === value;
  return wasTyped || isShort || Math.abs(value) >= PLAIN_MAX ? F64_DIGITS : F32_DIGITS;
}

/** Checks whether a number has more digits than a user or a sweep gives it, like a ramp's position. */
export function isLikeRampPosition(value: number): boolean {
  const cleaned = Number(value.toPrecision(F64_DIGITS));
  const isShort = Number(value.toPrecision(SWEEP_DIGITS_MAX)) === cleaned;
  const isFromF32 = Math.fround(value) === value;
  return !isShort && !isFromF32 && Math.abs(value) < PLAIN_MAX;
}

/** "2.500" becomes "2.5", and "1.000e−9" becomes "1e−9". */
export function withoutAddedZeros(text: string): string {
  return text.replace(/(\.\d*?)0+(?=e|$)/, '$1').replace(/\.(?=e|$)/, '');
}

/** Formats an integer with thin spaces between groups of three digits: 48 213. */
export function formatInteger(value: number | bigint): string {
  const digits = String(typeof value === 'number' ? Math.round(value) : value);
  return withMinusSigns(digits.replace(/\B(?=(\d{3})+$)/g, '\u2009'));
}

/** Formats a number according to its tag's type: "on", 48 213, 4.200. */
export function formatTyped(
  value: number,
  type: string,
  labels?: Readonly<Record<string, string>>,
  spread = 0,
): string {
  const label = labels?.[value];
  if (label !== undefined) return label;
  if (type === 'bool' && (value === 0 || value === 1)) return value === 0 ? 'off' : 'on';
  return /^([iu]|bcd)\d+$/.test(type) && Number.isInteger(value)
    ? formatInteger(value)
    : formatNumber(value, digitsFor(value, spread, type));
}

/**
 * The settings that determine how a tag's values are shown. Both a `Tag` and a `TagReading` have
 * them.
 */
export interface TagFormat {
  type?: string;
  access?: Access;
  labels?: Readonly<Record<string, string>>;
  display?: Pick<TagDisplay, 'digits' | 'decimals'> | undefined;
}

/**
 * Formats a value of a tag with the tag's labels, digits or decimals. A bool is 0 or 1. For a value
 * of a curve, `spread` is the curve's maximum minus its minimum. The default format then keeps the
 * digits that vary.
 */
export function formatTagValue(value: number, tag: TagFormat | undefined, spread = 0): string {
  const { digits, decimals } = tag?.display ?? {};
  if (
    (digits ?? decimals) === undefined ||
    !Number.isFinite(value) ||
    tag?.labels?.[value] !== undefined
  )
    return formatByDefault(value, tag, spread);
  const text = digits === undefined ? value.toFixed(decimals) : withDigits(value, digits);
  return withMinusSigns(Number(text) === 0 ? text.replace('-', '') : text);
}

/** The reading of a writable tag is usually a typed number, and then looks like its setpoint. */
function formatByDefault(value: number, tag: TagFormat | undefined, spread: number): string {
  const text = formatTyped(value, tag?.type ?? '', tag?.labels, spread);
  const isSetting = tag?.access === Access.READ_WRITE && tag.labels?.[value] === undefined;
  if (!isSetting) return text;

  const short = withoutAddedZeros(text);
  return short === formatExact(value) ? short : text;
}

/**
 * Formats a live reading. The default format reaches the first digit that varies within `spread`,
 * as far as a column has room.
 */
export function formatLive(value: number, tag: TagFormat | undefined, spread = 0): string {
  const text = formatTagValue(value, tag, spread * SPREAD_STEPS);
  return text.length <= REAL_WIDTH || text === formatTagValue(value, tag)
    ? text
    : formatLive(value, tag, spread * 10);
}

/** Rounds to significant digits. The digits before the point are never replaced with zeros. */
function withDigits(value: number, digits: number): string {
  const scientific = value.toExponential(digits - 1);
  const magnitude = Math.abs(Number(scientific));
  if (magnitude !== 0 && (magnitude < PLAIN_MIN || magnitude >= PLAIN_MAX)) return scientific;
  return value.toFixed(Math.max(0, digits - 1 - Number(scientific.split('e')[1])));
}

/** Formats a configured limit without adding digits. */
export function formatBound(value: number): string {
  const isDecimal =
    Math.fround(value) !== value && Number(value.toPrecision(DECIMAL_DIGITS_MAX)) === value;
  const rounded = isDecimal
    ? value
    : Number(Math.abs(value) < 1e5 ? value.toPrecision(6) : value.toFixed(1));
  return withMinusSigns(
    rounded !== 0 && Math.abs(rounded) < BOUND_MIN ? rounded.toExponential() : String(rounded),
  );
}

/** A difference, always with its sign. */
export function formatDelta(value: number): string {
  const text = withoutAddedZeros(formatNumber(value));
  return value > 0 ? `+${text}` : text;
}

/** A unit as it is printed on instruments. */
export function formatUnit(unit: string): string {
  return UNITS.get(unit) ?? unit;
}

const UNITS = new Map([
  ['degC', '°C'],
  ['degF', '°F'],
  ['deg', '°'],
  ['ohm', 'Ω'],
]);

/** Replaces hyphens with minus signs, which are as wide as a plus. */
export function withMinusSigns(text: string): string {
  return text.replace(/-/g, '−');
}
