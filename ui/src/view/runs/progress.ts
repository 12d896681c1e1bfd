// Describes how far a run has come, from its program's tag `run_progress`. This module does no I/O.

import { formatDuration } from '../../format/time';

export interface Progress {
  /** From 0 to 1. Undefined if the number of items is not known. */
  fraction: number | undefined;
  text: string;
}

/** Returns undefined if the program reports no progress. */
export function parseProgress(json: string, isPaused: boolean): Progress | undefined {
  let fields: Record<string, unknown>;
  try {
    fields = Object(JSON.parse(json));
  } catch {
    return undefined;
  }

  const { done, total, fraction, seconds_left: secondsLeft } = fields;
  if (typeof done !== 'number') return undefined;
  if (typeof fraction !== 'number') return { fraction: undefined, text: `${done} done` };

  const count = `${done} of ${total}`;
  const hasEstimate = typeof secondsLeft === 'number' && !isPaused;
  const text = hasEstimate ? `${count} · about ${formatDuration(secondsLeft * 1_000)} left` : count;
  return { fraction, text };
}
