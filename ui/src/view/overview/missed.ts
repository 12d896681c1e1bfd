// Describes the events that the user missed, as one line and as a list. This module does no I/O.

import { detailOf } from '../../data/from-audit';
import { describeAlarm } from '../../format/alarm';
import { formatList } from '../../format/list';
import { formatSpan } from '../../format/time';
import type { TakeoverStatus } from '../../gen/labkeeper/v1/cluster_pb.js';
import type { Missed } from '../../state/absence.svelte';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';

export interface MissedEvent {
  /** UTC, ms. */
  ms: number;
  text: string;
  actor: string;
}

/** Maximum number of takeovers or users to name. */
const NAMED_MAX = 2;
/** The audit actions that are device commands, each with the phrase for a count of them. */
const COMMANDS = new Map([
  ['setpoint', (count: number) => `set ${count} ${count === 1 ? 'value' : 'values'}`],
  ['action', (count: number) => `ran ${count} ${count === 1 ? 'action' : 'actions'}`],
]);

const msOf = (unixNs: bigint) => Number(unixNs / 1_000_000n);

/**
 * Returns text such as "5 new alarms, ben set 3 values, cryo moved from lab-a to lab-b in 0.8 s".
 * Empty if nothing happened.
 */
export function summarizeMissed(missed: Missed, takeovers: readonly TakeoverStatus[]): string {
  const alarms = raisedIn(missed).length;
  const moves = takeovers.map(
    ({ segment, from, to, enabledMs }) =>
      `${segment} moved from ${from} to ${to}${enabledMs === undefined ? '' : ` in ${formatSpan(Number(enabledMs))}`}`,
  );
  return [
    ...(alarms > 0 ? [`${alarms} new ${alarms === 1 ? 'alarm' : 'alarms'}`] : []),
    ...[...COMMANDS].flatMap(([action, phrase]) => describeCommands(action, phrase, missed)),
    ...(moves.length > NAMED_MAX ? [`${moves.length} segments moved`] : moves),
  ].join(', ');
}

/** Returns the missed events, newest first. */
export function missedEvents(
  missed: Missed,
  takeovers: readonly TakeoverStatus[],
  site?: Site,
): MissedEvent[] {
  const alarms = raisedIn(missed).map(({ alarm, timeUnixNs }) => {
    const { displayName, source } = describeAlarm(alarm, site);
    return { ms: msOf(timeUnixNs), text: `${displayName}, ${source}`, actor: '' };
  });
  const commands = commandsIn(missed).map((entry) => ({
    ms: msOf(entry.timeUnixNs),
    text: `${entry.target}: ${detailOf(entry)}`,
    actor: entry.actor,
  }));
  const moves = takeovers.map(({ segment, from, to, beganUnixMs }) => ({
    ms: Number(beganUnixMs),
    text: `${segment}: ${from} → ${to}`,
    actor: '',
  }));
  return [...alarms, ...commands, ...moves].sort((a, b) => b.ms - a.ms);
}

const raisedIn = ({ alarms }: Missed) =>
  alarms.filter(({ transition, announced }) => transition === 'RAISED' && announced);

/** Refused commands changed nothing, so they are omitted. */
const commandsIn = ({ audit }: Missed) =>
  audit.filter(({ action, refused }) => COMMANDS.has(action) && refused === '');

function describeCommands(
  action: string,
  phrase: (count: number) => string,
  missed: Missed,
): string[] {
  const commands = commandsIn(missed).filter((entry) => entry.action === action);
  const users = [...new Set(commands.map(({ actor }) => actor))];
  if (commands.length === 0) return [];
  if (users.length > NAMED_MAX) return [`${users.length} users ${phrase(commands.length)}`];
  return [
    formatList(
      users.map(
        (actor) =>
          `${actor} ${phrase(commands.filter((command) => command.actor === actor).length)}`,
      ),
    ),
  ];
}
