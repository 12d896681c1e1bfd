// Says in one sentence which work is paused, and how long the outage was. This module does no I/O.

import { titleOf } from '../../format/alarm';
import type { ListSuspendedWorkResponse } from '../../gen/labkeeper/v1/outage_pb.js';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

/** Formats a length in words, such as "3 days" or "90 minutes". */
export function formatOutage(ms: number): string {
  const counted = (unitMs: number, unit: string) => {
    const count = Math.max(1, Math.round(ms / unitMs));
    return `${count} ${unit}${count === 1 ? '' : 's'}`;
  };

  if (ms >= 2 * DAY_MS) return counted(DAY_MS, 'day');
  if (ms >= 2 * HOUR_MS) return counted(HOUR_MS, 'hour');
  return ms >= 2 * MINUTE_MS ? counted(MINUTE_MS, 'minute') : counted(1_000, 'second');
}

/**
 * Returns text such as "The run of anneal is paused after 3 days without control." It has no length
 * if the work is paused for another cause, or if the list is unknown.
 */
export function describePausedWork(
  list: ListSuspendedWorkResponse | undefined,
  site: Site | undefined,
): string {
  const paused = list?.work.filter(({ state }) => state === 'paused') ?? [];
  const [first] = paused;
  if (!list || !first) return 'Work is paused.';

  const others = paused.length - 1 + (list.total - list.work.length);
  const subject = nameOfWork(first.name, site);
  const who = others > 0 ? `${subject} and ${others} more are` : `${subject} is`;

  const longestMs = Math.max(...paused.map(({ outageMs }) => Number(outageMs)));
  if (longestMs === 0) return `${who} paused.`;
  return `${who} paused after ${formatOutage(longestMs)} without control.`;
}

/** `name` is "program/DEVICE", "actor/DEVICE", "restore/ID" or "ramp/TAG". */
function nameOfWork(name: string, site: Site | undefined): string {
  const [kind, ...path] = name.split('/');
  const subject = path.join('/');

  if (kind === 'program') return `The run of ${subject}`;
  if (kind === 'actor') return `The actor ${subject}`;
  if (kind === 'ramp') return `The ramp of ${titleOf(subject, site)} (${path[1]})`;
  return 'The restore of a preset';
}
