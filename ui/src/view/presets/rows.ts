// Describes the rows of a preset and of its restores. This module does no I/O.

import {
  deltaOf,
  formatMeasured,
  formatPresentSetpoint,
  formatSetpoint,
  type Labels,
} from '../../command/entry';
import { numberOf } from '../../data/store';
import { formatUnit, isLikeRampPosition, type TagFormat } from '../../format/number';
import { formatDuration } from '../../format/time';
import { CommandState } from '../../gen/labkeeper/v1/command_pb.js';
import type { ComparedRow, PresetRestore, RestoredRow } from '../../gen/labkeeper/v1/preset_pb.js';
import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';
import type { Value } from '../../gen/labkeeper/v1/value_pb.js';

export const tagOf = ({ saved }: ComparedRow) => saved?.tag ?? '';

export const countRows = (count: number) => `${count} ${count === 1 ? 'row' : 'rows'}`;

/** Formats a value with all its digits and its unit. */
export function quantity(value: Value | undefined, unit = '', labels?: Labels): string {
  return `${formatSetpoint(value, labels)} ${value ? formatUnit(unit) : ''}`.trim();
}

/** A reading has this many digits by default. */
const READING_DIGITS = 4;

/** Checks whether a number has more digits than a reading, as the position of a ramp does. */
export function hasManyDigits(value: Value | undefined): boolean {
  if (value?.kind.case !== 'number') return false;
  return Number(value.kind.value.toPrecision(READING_DIGITS)) !== value.kind.value;
}

/** Formats a row's current value. The position of a stopped ramp is rounded, as on other pages. */
export function currentQuantity(
  { current, currentUnit }: ComparedRow,
  labels: Labels | undefined,
  reading: TagReading | undefined,
): string {
  const isPresentSetpoint = numberOf(reading?.setpoint?.value) === numberOf(current);
  if (!reading || !isPresentSetpoint) return quantity(current, currentUnit, labels);

  return `${formatPresentSetpoint(reading)} ${formatUnit(currentUnit)}`.trim();
}

/**
 * Formats the value that a tag had before a restore. The position of a stopped ramp is rounded. The
 * restore has replaced that ramp, so only the number's digits tell.
 */
export function quantityBefore({ before, row }: RestoredRow, tag: TagFormat | undefined): string {
  const unit = row?.unit ?? '';
  if (!isLikeRampPosition(numberOf(before))) return quantity(before, unit, tag?.labels);

  return `${formatMeasured(before, tag)} ${formatUnit(unit)}`.trim();
}

/**
 * Returns the saved value minus the current one. It is empty unless both are numbers of one unit
 * without a label.
 */
export function difference({
  saved,
  current,
  currentUnit,
  savedLabel,
  equal,
}: ComparedRow): string {
  if (equal) return 'equal';
  return saved?.value && !savedLabel && [currentUnit, ''].includes(saved.unit)
    ? deltaOf(current, saved.value)
    : '';
}

/**
 * Estimates how long the ramps of these rows take, in ms. A row without waiting overlaps the rows
 * after it.
 */
export function rampMs(rows: readonly ComparedRow[]): number {
  let [start, end] = [0, 0];
  for (const row of rows) {
    end = Math.max(end, start + Number(row.rampMs));
    if (!row.saved?.noWait) start += Number(row.rampMs);
  }
  return end;
}

export const hasSucceeded = ({ ended, state }: RestoredRow) =>
  ended && [CommandState.WRITTEN, CommandState.VERIFIED].includes(state);

/** Checks whether a restore is running or still has a command in progress. */
export const isActive = ({ state, rows }: PresetRestore) =>
  state === 'running' || rows.some((row) => row.commandId && !row.ended);

const RAMP_STATES: Record<string, string> = {
  '': 'Writing …',
  held: 'The ramp is paused',
  stalled: 'The ramp has stalled after a takeover',
  stopping: 'Stopping the ramp …',
};

/** Describes the progress or the result of a row. */
export function describeRow(row: RestoredRow, isRunning: boolean): string {
  if (!row.commandId) return isRunning ? 'Waiting' : 'Not started';
  if (hasSucceeded(row)) return row.state === CommandState.VERIFIED ? 'Verified' : 'Written';
  if (row.ended)
    return `${row.state === CommandState.CANCELLED ? 'Cancelled' : 'Failed'}: ${row.error?.message ?? 'the outcome is unknown'}`;
  return RAMP_STATES[row.ramp] ?? `Ramping, ${formatDuration(Number(row.rampLeftMs))} left`;
}

/**
 * Returns the glob for a typed word, which is a glob already, a segment, a device, or a part of a
 * tag's name.
 */
export function selectorOf(
  word: string,
  site: { segments?: object; devices?: object } | undefined,
): string {
  if (!/^[\w-]+$/.test(word)) return word;
  if (Object.hasOwn(site?.segments ?? {}, word)) return `${word}/**`;
  return Object.hasOwn(site?.devices ?? {}, word) ? `*/${word}/*` : `*/*/*${word.toLowerCase()}*`;
}
