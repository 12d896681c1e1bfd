// Describes the step that a write makes at the device. It starts from the device's reading, because
// the device may have been operated by hand since its last setpoint. This module does no I/O.

import { numberOf } from '../data/store';
import { Access, type Tag } from '../gen/labkeeper/v1/site_pb.js';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';
import type { Value } from '../gen/labkeeper/v1/value_pb.js';
import { deltaOf, formatMeasured, formatSetpoint } from './entry';

/** The relative error of a number that has passed through a 32-bit register. */
const F32_NOISE = 2 ** -23;
/** The relative error of any other number, after its scale and offset. */
const F64_NOISE = 2 ** -48;

export interface Step {
  /** The value at the start, or undefined if it is not known. */
  from: Value | undefined;
  fromText: string;
  /** Such as "+43.00" or "no change". It is empty if it is not known. */
  delta: string;
  /** Whether the start is only the last setpoint, because the tag can never be read. */
  isAssumed: boolean;
}

/** Returns the tag that confirms the writes of `tag`, or else `tag` itself. */
export function readbackTagOf(tag: string, config: Pick<Tag, 'verify'> | undefined): string {
  const readback = config?.verify?.readback;
  return readback ? tag.replace(/[^/]+$/, readback) : tag;
}

/** `measured` is the good reading of the tag or of its readback. */
export function stepTo(
  target: Value,
  measured: Value | undefined,
  reading: TagReading | undefined,
  config: Pick<Tag, 'access' | 'verify'> | undefined,
): Step {
  const setpoint = reading?.setpoint?.value;
  const noise = reading?.type === 'f32' ? F32_NOISE : F64_NOISE;

  if (measured) {
    // A typed value has the digits that the user knows.
    const typed = [target, setpoint].find((value) => value && isSameNumber(value, measured, noise));
    const from = typed ?? measured;
    const fromText = typed
      ? formatSetpoint(typed, reading?.labels)
      : formatMeasured(measured, reading);
    return { from, fromText, delta: deltaOf(from, target), isAssumed: false };
  }

  const isWriteOnly = config?.access === Access.WRITE && !config.verify;
  if (!isWriteOnly || !setpoint)
    return { from: undefined, fromText: 'unknown', delta: '', isAssumed: false };

  // Nothing shows that the device still has this value, so the step is never called "no change".
  const delta = isSameNumber(setpoint, target, noise) ? '' : deltaOf(setpoint, target);
  return {
    from: setpoint,
    fromText: formatSetpoint(setpoint, reading?.labels),
    delta,
    isAssumed: true,
  };
}

function isSameNumber(typed: Value, measured: Value, noise: number): boolean {
  const [a, b] = [numberOf(typed), numberOf(measured)];
  // Large counters differ by less than the noise.
  if (Number.isInteger(a) && Number.isInteger(b)) return a === b;
  return Math.abs(a - b) <= Math.abs(a) * noise;
}
