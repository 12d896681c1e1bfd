// Computes the progress, remaining time and available controls of a setpoint ramp. This module does
// no I/O.

import { numberOf } from '../data/store';
import { formatNumber, formatUnit, withoutAddedZeros } from '../format/number';
import { type Ramp, RampState, RampSteer } from '../gen/labkeeper/v1/command_pb.js';

/** The units of time for a rate, with their lengths in seconds. */
export const RATE_UNITS = { s: 1, min: 60, h: 3_600 } as const;
export type RateUnit = keyof typeof RATE_UNITS;

/** Checks whether the ramp is still active: running, paused or stopping. */
export function isRampActive(ramp: Ramp | undefined): boolean {
  return (
    ramp !== undefined &&
    [RampState.RAMPING, RampState.HELD, RampState.STOPPING].includes(ramp.state)
  );
}

/** Returns the ramp's controls, and whether each is enabled in its current state. */
export function rampControls({
  state,
}: Ramp): { how: RampSteer; text: string; isEnabled: boolean }[] {
  return [
    { how: RampSteer.HOLD, text: 'Pause', isEnabled: state === RampState.RAMPING },
    { how: RampSteer.RESUME, text: 'Resume', isEnabled: state === RampState.HELD },
    {
      how: RampSteer.STOP,
      text: 'Stop here',
      isEnabled: state === RampState.RAMPING || state === RampState.HELD,
    },
  ];
}

/** Returns the ramp's progress from 0 to 1, or NaN if it is unknown. */
export function rampProgress({ start, target }: Ramp, value: number): number {
  const [from, to] = [numberOf(start), numberOf(target)];
  if (from === to) return 1;
  return Math.max(0, Math.min(1, (value - from) / (to - from)));
}

/** Formats a ramp rate, such as "5 °C/min". */
export function formatRate(
  perS: number,
  unit: string,
  per: RateUnit = perS >= 1 ? 's' : perS * 60 >= 0.1 ? 'min' : 'h',
): string {
  return `${withoutAddedZeros(formatNumber(perS * RATE_UNITS[per]))} ${formatUnit(unit)}/${per}`;
}

/** Rates that differ by less than this factor were meant to be equal. */
const SAME_RATE_FACTOR = 1.000_001;

/** Returns a warning if a new move is faster than the active ramp. A move without a rate is a step. */
export function describeSpeedUp(
  rampPerS: number | undefined,
  newPerS: number | undefined,
  unit: string,
): string {
  if (!rampPerS) return '';

  const ramp = `the ramp of ${formatRate(rampPerS, unit)}`;
  if (newPerS === undefined) return `This ends ${ramp}, and writes the value in one step.`;
  return newPerS > rampPerS * SAME_RATE_FACTOR ? `This is faster than ${ramp}.` : '';
}

/** Returns the duration of a ramp in ms, or NaN if either end is unknown. */
export function rampDurationMs(from: number, to: number, perS: number): number {
  return (Math.abs(to - from) / perS) * 1_000;
}
