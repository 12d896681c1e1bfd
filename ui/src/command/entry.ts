// Parses an operator's input into a value, and formats values and warnings for the review.
//
// The UI only warns about limits. The site enforces them at commit, in one place for all clients.

import { create } from '@bufbuild/protobuf';
import {
  formatBound,
  formatDelta,
  formatExact,
  formatNumber,
  formatUnit,
  formatTagValue,
  type TagFormat,
} from '../format/number';
import type { Setpoint } from '../gen/labkeeper/v1/command_pb.js';
import { Access, type Limits, type Tag } from '../gen/labkeeper/v1/site_pb.js';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';
import { type Value, ValueSchema } from '../gen/labkeeper/v1/value_pb.js';
import { numberOf } from '../data/store';
import { parseNumber } from '../format/parse-number';
import { formatMoment } from '../format/time';

/** A tag's labels by numeric code. */
export type Labels = TagReading['labels'];

export type Entry = { value: Value; problem: '' } | { value: undefined; problem: string };

/** Checks whether a tag accepts a setpoint now: it is writable and has no write hold. */
export function takesSetpoint(reading: TagReading): boolean {
  return isWritable(reading) && reading.hold === undefined;
}

/** Checks whether a tag is writable. */
export function isWritable({ access }: Pick<TagReading, 'access'>): boolean {
  return access === Access.READ_WRITE || access === Access.WRITE;
}

/**
 * Checks whether a tag can have a setpoint. An action has none, and a node rejects a query for its
 * setpoints.
 */
export function hasSetpoint(config: Pick<Tag, 'access' | 'action'> | undefined): boolean {
  return config !== undefined && isWritable(config) && !config.action;
}

/** Parses a text according to the tag's type and labels. */
export function parseEntry(text: string, type: string, labels: Labels = {}): Entry {
  const trimmed = text.trim();
  if (type.startsWith('string'))
    return { value: valueOf({ case: 'text', value: text }), problem: '' };
  if (trimmed === '') return { value: undefined, problem: 'Type a value.' };
  if (type === 'bool') return parseBoolean(trimmed, labels);
  const codes = Object.keys(labels);
  const code = codes.find((code) => labels[code]?.toLowerCase() === trimmed.toLowerCase());
  if (code) return parseEntry(code, type);
  const { number, plain, problem } = parseNumber(trimmed);
  if (codes.length > 0 && !/^[+-]?\d+$/.test(plain))
    return { value: undefined, problem: `Type ${Object.values(labels).join(', ')} or a code.` };
  return problem
    ? { value: undefined, problem }
    : { value: integerOrReal(plain, number, type), problem: '' };
}

/** Returns a warning to show before sending, or an empty string. */
export function warningOf(value: Value, limits: Limits | undefined, unit: string): string {
  const number = numberOf(value);
  if (!limits || Number.isNaN(number) || (number >= limits.min && number <= limits.max)) return '';
  return `Outside ${formatRange(limits, unit)}: the site will refuse it.`;
}

/** Formats limits, such as "5 to 40 °C". */
export function formatRange({ min, max }: Limits, unit: string): string {
  return `${formatBound(min)} to ${formatBound(max)} ${formatUnit(unit)}`.trim();
}

/**
 * Formats the signed difference between two values, such as "+0.300". Empty if they are not
 * numeric.
 */
export function deltaOf(from: Value | undefined, to: Value): string {
  const delta = numberOf(to) - numberOf(from);
  if (Number.isNaN(delta) || to.kind.case === 'boolean') return '';
  return delta === 0 ? 'no change' : formatDelta(delta);
}

/** Formats a setpoint. Unlike a reading, it is never rounded. */
export function formatSetpoint(value: Value | undefined, labels?: Labels): string {
  return formatValue(value, labels, formatExact);
}

/**
 * Formats the setpoint that a tag has now. Nobody has typed the value at which a ramp was paused or
 * stopped, so it gets the digits of a reading.
 */
export function formatPresentSetpoint(reading: TagReading): string {
  const value = reading.setpoint?.value;
  const isRampPosition = numberOf(value) === numberOf(reading.ramp?.at);
  const isTarget = numberOf(value) === numberOf(reading.ramp?.target);
  if (isRampPosition && !isTarget) return formatMeasured(value, reading);

  return formatSetpoint(value, reading.labels);
}

/** Formats a reading with its tag's labels, digits or decimals. */
export function formatMeasured(value: Value | undefined, tag: TagFormat | undefined): string {
  return formatValue(value, tag?.labels, (number) => formatTagValue(number, tag));
}

/**
 * Says who set a setpoint, when and why: "by ann at 16:24:05 CET: cool down". Unknown parts are
 * left out.
 */
export function describeOrigin({ actor, setUnixMs, reason }: Setpoint, nowMs: number): string {
  const origin = [
    actor && `by ${actor}`,
    setUnixMs > 0n && `at ${formatMoment(Number(setUnixMs), nowMs)}`,
  ]
    .filter(Boolean)
    .join(' ');
  return reason ? `${origin}: ${reason}` : origin;
}

/** Formats a value, using its label if it has one. A missing value is an em dash. */
export function formatValue(
  value: Value | undefined,
  labels?: Labels,
  format = formatNumber,
): string {
  const label = labels?.[numberOf(value)];
  if (label) return label;
  switch (value?.kind.case) {
    case 'boolean':
      return value.kind.value ? 'on' : 'off';
    case 'integer':
    case 'unsigned':
      return String(value.kind.value);
    case 'number':
      return format(value.kind.value);
    case 'text':
      return value.kind.value;
    default:
      return '—';
  }
}

function parseBoolean(text: string, { 0: whenFalse = 'off', 1: whenTrue = 'on' }: Labels): Entry {
  const value = new Map([
    [whenTrue.toLowerCase(), true],
    [whenFalse.toLowerCase(), false],
    ['on', true],
    ['true', true],
    ['1', true],
    ['off', false],
    ['false', false],
    ['0', false],
  ]).get(text.toLowerCase());
  return value === undefined
    ? { value: undefined, problem: `Type ${whenTrue} or ${whenFalse}.` }
    : { value: valueOf({ case: 'boolean', value }), problem: '' };
}

/**
 * Integers for integer registers keep all their digits. Scaled registers also accept real numbers.
 */
function integerOrReal(text: string, number: number, type: string): Value {
  const isInteger = /^[+-]?\d+$/.test(text);
  if (isInteger && type.startsWith('u') && number >= 0)
    return valueOf({ case: 'unsigned', value: BigInt(text.replace('+', '')) });
  if (isInteger && type.startsWith('i'))
    return valueOf({ case: 'integer', value: BigInt(text.replace('+', '')) });
  return valueOf({ case: 'number', value: number });
}

function valueOf(kind: Value['kind']): Value {
  const value = create(ValueSchema);
  value.kind = kind;
  return value;
}
