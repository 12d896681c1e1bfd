// Describes the outages that this UI and commands experienced after the demo killed the leader.
// This module does no I/O.

import type { Outage } from '../../api/client';
import { Refusal } from '../../api/nodes';
import { formatSpan } from '../../format/time';
import type { LeaderChange } from '../../live/link-view';

export interface LeaderKill {
  /** The leader at the time of the request. */
  leader: string;
  /** The time of the request: monotonic, in ms, like the link's times. */
  at: number;
  outage?: Outage;
  error?: string;
}

/** Describes the progress or result. `switched` is the UI's latest leader change. */
export function describeKill(
  { leader, at, outage, error }: LeaderKill,
  switched: LeaderChange | undefined,
): string {
  if (error) return error;
  const live =
    switched && switched.at >= at
      ? `Live again on ${switched.to} after ${formatSpan(switched.outageMs)}.`
      : '';
  if (!outage) return `Killing ${leader} … ${live}`.trim();
  const { node, tag, committedMs, writtenMs } = outage;
  const commands = `A command was committed after ${formatSpan(committedMs)}, and written to ${tag} after ${formatSpan(writtenMs)}.`;
  return [`${node} was killed.`, live, commands].filter(Boolean).join(' ');
}

/** Describes a failed request. */
export function describeKillError(error: unknown): string {
  return error instanceof Refusal
    ? `Failed: ${String(error.body)}.`
    : 'The demo is not responding.';
}
