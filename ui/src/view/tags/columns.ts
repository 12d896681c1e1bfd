// Computes the tag table's column widths, so that no value of these tags is truncated. This module
// does no I/O.

import { formatPresentSetpoint } from '../../command/entry';
import { type Column, MARK_DIGITS, NAME_LETTER_WIDTH } from '../../data/columns';
import { formatTagValue, formatUnit, REAL_WIDTH } from '../../format/number';
import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';

export type TagColumn =
  'tag' | 'title' | 'value' | 'unit' | 'quality' | 'age' | 'setpoint' | 'owner' | 'fence';

/** Width of a letter relative to a bold digit, which is the unit of column widths. */
const LETTER_WIDTH = 0.77;
/** Relative width of a digit that is not bold. */
const REGULAR_DIGIT_WIDTH = 0.92;
/** Enough for −115.5 and most typed values. */
const SETPOINT_DIGITS = 6;
/**
 * The width that a number needs besides its configured digits or decimals: a sign, a point, and an
 * exponent or an integer part.
 */
const AROUND_DIGITS = 6;
/**
 * Width of an integer by its number of bits, including the sign and the thin spaces between groups.
 */
const INTEGER_DIGITS: Record<string, number> = { 8: 4, 16: 7, 32: 14, 64: 26 };
/** Longer texts are truncated. The panel shows them in full. */
const TEXT_DIGITS_MAX = 24;
/** Width of the longest setpoint state, with the space before it. */
const STATE_DIGITS = 1 + 'not verified'.length * 0.72;
/** Width of the longest quality label, with its glyph. */
const QUALITY_DIGITS = 2.7 + 'Invalid answer'.length * LETTER_WIDTH;

export function columnsOf(readings: readonly TagReading[]): Column<TagColumn>[] {
  const longest = (of: (reading: TagReading) => number) =>
    readings.reduce((max, reading) => Math.max(max, of(reading)), 0);
  const widest = (min: number, of: (reading: TagReading) => number) =>
    Math.min(TEXT_DIGITS_MAX, Math.max(min, longest(of)));
  const setpointDigits = widest(SETPOINT_DIGITS, (reading) =>
    reading.setpoint ? formatPresentSetpoint(reading).length : 0,
  );
  const titleDigits = longest(({ display }) => display?.title.length ?? 0) * NAME_LETTER_WIDTH;
  return [
    {
      name: 'tag',
      title: 'Tag',
      digits: 20,
      fullDigits: MARK_DIGITS + longest(({ tag }) => tag.length) * NAME_LETTER_WIDTH,
      isNeverCut: true,
    },
    ...(titleDigits > 0
      ? [
          {
            name: 'title',
            title: 'Title',
            digits: Math.max(5, titleDigits),
            hideOrder: 2.5,
          } as const,
        ]
      : []),
    { name: 'value', title: 'Value', digits: widest(REAL_WIDTH, digitsOf), isNumeric: true },
    {
      name: 'unit',
      title: 'Unit',
      digits: widest('Unit'.length, ({ unit }) => formatUnit(unit).length) * LETTER_WIDTH,
    },
    { name: 'quality', title: 'Quality', digits: QUALITY_DIGITS, hideOrder: 3 },
    { name: 'age', title: 'Age', digits: 5, hideOrder: 4, isNumeric: true },
    {
      name: 'setpoint',
      title: 'Setpoint',
      digits: setpointDigits * REGULAR_DIGIT_WIDTH + STATE_DIGITS,
      hideOrder: 5,
    },
    {
      name: 'owner',
      title: 'Owner',
      digits: widest('Owner'.length, ({ owner }) => owner.length) * LETTER_WIDTH,
      hideOrder: 2,
    },
    { name: 'fence', title: 'Fence', digits: 'Fence'.length, hideOrder: 1 },
  ];
}

/**
 * Checks whether the operator may hide a column. Without the quality column, a bad quality is shown
 * beside the name.
 */
export function isOptional({ name }: Column<TagColumn>): boolean {
  return !['tag', 'value', 'unit'].includes(name);
}

/** Smaller real numbers fit into the narrowest column. */
const LONG_NUMBER_MIN = 1e6;

/** Returns the width of a tag's longest value, in digits. */
function digitsOf({ type, labels, display, sample }: TagReading): number {
  const [, textLength] = /^string\((\d+)\)$/.exec(type) ?? [];
  if (textLength) return Number(textLength) * LETTER_WIDTH;
  const [, bits = ''] = /^[iu](\d+)$/.exec(type) ?? [];
  const configured = (display?.digits ?? display?.decimals ?? -Infinity) + AROUND_DIGITS;
  const kind = sample?.value?.kind;
  const current =
    kind?.case === 'number' && Math.abs(kind.value) >= LONG_NUMBER_MIN
      ? formatTagValue(kind.value, { display }).length
      : 0;
  return Math.max(
    configured,
    current,
    INTEGER_DIGITS[bits] ?? 0,
    ...Object.values(labels).map((label) => label.length),
  );
}
