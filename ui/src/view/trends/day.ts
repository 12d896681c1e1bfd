// Counts the alarms raised in each ten minutes of a day. This module does no I/O.

import { startOfDay } from '../../format/time';

export const BUCKET_MS = 600_000;

/**
 * Returns the number of alarms in each ten-minute period of a day. Periods without alarms are
 * omitted.
 */
export function countsByBucket(times: readonly number[], day: number): ReadonlyMap<number, number> {
  const counts = new Map<number, number>();
  const end = startOfDay(day, 1);
  for (const time of times) {
    const bucket = Math.floor((time - day) / BUCKET_MS);
    if (time >= day && time < end) counts.set(bucket, (counts.get(bucket) ?? 0) + 1);
  }
  return counts;
}
