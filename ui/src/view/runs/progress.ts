// Describes how far a run has come, from its program's tag `run_progress`. This module does no I/O.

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
  const text = hasEstimate ? `${count} · about ${formatLeft(secondsLeft)} left` : count;
  return { fraction, text };
}

/** Formats a time that is left, such as "40 s" or "1 h 55 min". */
export function formatLeft(seconds: number): string {
  if (seconds < 90) return `${Math.max(1, Math.round(seconds))} s`;

  const minutes = Math.round(seconds / 60);
  if (minutes < 60) return `${minutes} min`;
  return `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}
