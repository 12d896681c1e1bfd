// Limits on wall time. The specs share a busy machine, so only `make timing` checks how fast the
// product is.

/**
 * How long a test waits for a condition, in ms. It only ends a test that has failed: the slowest
 * conditions take 20 s on an idle machine.
 */
export const WAIT_MS = 60_000;

/** Returns an upper bound on wall time, in ms. The bound applies only with LABKEEPER_TIMED=1. */
export function timeBound(ms: number): number {
  return process.env['LABKEEPER_TIMED'] === '1' ? ms : WAIT_MS;
}
