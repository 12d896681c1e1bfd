// Formats numbers for operators: about four significant digits and never fewer than two, at a width that stays the same for small changes.

import type { TagDisplay } from '../gen/labkeeper/v1/site_pb.js';

const DIGITS = 4;
/** Numbers outside this range use scientific notation. */
const PLAIN_MIN = 1e-2;
const PLAIN_MAX = 1e6;
/** A limit has few digits, so it can have more leading zeros. */
const BOUND_MIN = 1e-4;
/** Decimals in scientific notation. Vacuum gauges are no more precise than this. */
const SCIENTIFIC_DECIMALS = 2;

/** Formats a real number. NaN is an em dash. */
export function formatNumber(value: number): string {
  if (Number.isNaN(value)) return '—';
  if (!Number.isFinite(value)) return value > 0 ? '∞' : '−∞';
  const magnitude = Math.abs(value);
  if (magnitude !== 0 && (magnitude < PLAIN_MIN || magnitude >= PLAIN_MAX)) return withMinusSigns(value.toExponential(SCIENTIFIC_DECIMALS));
  const integerDigits = magnitude < 1 ? 1 : Math.floor(Math.log10(magnitude)) + 1;
  return withMinusSigns(value.toFixed(Math.max(1, DIGITS - integerDigits)));
}

/** Formats a setpoint with every digit that was typed. It uses the format of a reading if that loses no digits. */
export function formatExact(value: number): string {
  // A longer number was not typed. It was read from a 32-bit register or scaled, and its last digits are binary noise.
  const exact = String(value).length > 15 ? Number(value.toPrecision(Math.fround(value) === value ? 7 : 15)) : value;
  const formatted = formatNumber(exact);
  return !Number.isFinite(exact) || Number(formatted.replaceAll('−', '-')) === exact ? formatted : withMinusSigns(String(exact));
}

/** Formats an integer with thin spaces between groups of three digits: 48 213. */
export function formatInteger(value: number | bigint): string {
  const digits = String(typeof value === 'number' ? Math.round(value) : value);
  return withMinusSigns(digits.replace(/\B(?=(\d{3})+$)/g, '\u2009'));
}

/** Formats a number according to its tag's type: "on", 48 213, 4.200. */
export function formatTyped(value: number, type: string, labels?: Readonly<Record<string, string>>): string {
  const label = labels?.[value];
  if (label !== undefined) return label;
  if (type === 'bool' && (value === 0 || value === 1)) return value === 0 ? 'off' : 'on';
  return /^([iu]|bcd)\d+$/.test(type) && Number.isInteger(value) ? formatInteger(value) : formatNumber(value);
}

/** The settings that determine how a tag's values are shown. Both a `Tag` and a `TagReading` have them. */
export interface TagFormat {
  type?: string;
  labels?: Readonly<Record<string, string>>;
  display?: Pick<TagDisplay, 'digits' | 'decimals'> | undefined;
}

/** Formats a value of a tag with the tag's labels, digits or decimals. A bool is 0 or 1. */
export function formatTagValue(value: number, tag: TagFormat | undefined): string {
  const { digits, decimals } = tag?.display ?? {};
  if ((digits ?? decimals) === undefined || !Number.isFinite(value) || tag?.labels?.[value] !== undefined)
    return formatTyped(value, tag?.type ?? '', tag?.labels);
  const text = digits === undefined ? value.toFixed(decimals) : withDigits(value, digits);
  return withMinusSigns(Number(text) === 0 ? text.replace('-', '') : text);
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
  const rounded = Number(value.toPrecision(6));
  return withMinusSigns(rounded !== 0 && Math.abs(rounded) < BOUND_MIN ? rounded.toExponential() : String(rounded));
}

/** A difference, always with its sign. */
export function formatDelta(value: number): string {
  return value > 0 ? `+${formatNumber(value)}` : formatNumber(value);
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
function withMinusSigns(text: string): string {
  return text.replace(/-/g, '−');
}
