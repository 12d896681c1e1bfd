// Predicts a setpoint's ramp for its review, by the rules of proto/model/src/site/ramp.rs. This
// module does no I/O.

import { numberOf } from '../data/store';
import type { Tag } from '../gen/labkeeper/v1/site_pb.js';
import type { Value } from '../gen/labkeeper/v1/value_pb.js';
import { isSafe } from './flow';

/** The bounds of the interval between two writes, for a tag without `ramp_interval`. */
const DEFAULT_INTERVAL_MS_MIN = 100;
const DEFAULT_INTERVAL_MS_MAX = 1_000;
/** A ramp with more writes is long. It takes 1 % of a memory that lasts for 100,000 writes. */
export const SHORT_RAMP_WRITES_MAX = 1_000;

export interface Move {
  from: number;
  target: Value;
  ratePerS: number;
}

/** Returns the tag's highest rate towards a target, or undefined if it allows one step. */
export function highestRate(tag: Tag, target: Value): number | undefined {
  const hasSafeRamp = tag.safeImmediate || tag.safeRampPerS !== undefined;
  return hasSafeRamp && isSafe(target, tag) ? tag.safeRampPerS : tag.rampPerS;
}

/** Estimates the writes of a ramp. Returns NaN if its start is unknown. */
export function rampWrites(tag: Tag, devicePollMs: number, move: Move): number {
  const distance = Math.abs(numberOf(move.target) - move.from);
  const step = (move.ratePerS * intervalMs(tag, devicePollMs, move.target)) / 1_000;
  const resolution = ['f32', 'f64'].includes(tag.type) ? 0 : Math.abs(tag.scale);

  return Math.ceil(distance / Math.max(step, resolution));
}

function intervalMs(tag: Tag, devicePollMs: number, target: Value): number {
  const defaultMs = Math.min(
    Math.max(devicePollMs, DEFAULT_INTERVAL_MS_MIN),
    DEFAULT_INTERVAL_MS_MAX,
  );
  const configuredMs = Number(tag.rampIntervalMs ?? defaultMs);

  return isSafe(target, tag) ? Math.min(configuredMs, defaultMs) : configuredMs;
}
