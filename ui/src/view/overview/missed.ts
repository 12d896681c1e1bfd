// Describes the events that the user missed, as one line and as a list. This module does no I/O.

import {
  changeOf,
  describeOperation,
  isBookkeepingCommand,
  isRunSwitch,
  mayBeProgram,
  readableTarget,
} from '../../data/audit-text';
import { detailOf } from '../../data/from-audit';
import { describeAlarm } from '../../format/alarm';
import { formatList } from '../../format/list';
import { formatSpan } from '../../format/time';
import type { AuditEntry } from '../../gen/labkeeper/v1/audit_pb.js';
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
/** The kinds of operations, the most important first, each with its verb and its noun. */
const KINDS = {
  limit: ['changed', 'limit'],
  parameter: ['changed', 'parameter'],
  start: ['started', 'run'],
  stop: ['stopped', 'run'],
  setpoint: ['set', 'value'],
  action: ['called', 'action'],
} as const;
type Kind = keyof typeof KINDS;

const msOf = (unixNs: bigint) => Number(unixNs / 1_000_000n);

/**
 * Returns text such as "5 new alarms, ben set 3 values, cryo moved from lab-a to lab-b in 0.8 s".
 * Empty if nothing happened.
 */
export function summarizeMissed(
  missed: Missed,
  takeovers: readonly TakeoverStatus[],
  site?: Site,
): string {
  const alarms = raisedIn(missed).length;
  const moves = takeovers.map(
    ({ segment, from, to, enabledMs }) =>
      `${segment} moved from ${from} to ${to}${enabledMs === undefined ? '' : ` in ${formatSpan(Number(enabledMs))}`}`,
  );
  return [
    ...(alarms > 0 ? [`${alarms} new ${alarms === 1 ? 'alarm' : 'alarms'}`] : []),
    ...(Object.keys(KINDS) as Kind[]).flatMap((kind) => describeOperations(kind, missed, site)),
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
  const operations = missed.audit.filter((entry) => kindOf(entry, site));
  const commands = operations.map((entry) => {
    const { text, reason } = describeOperation({ ...entry, detail: detailOf(entry) }, site);
    const target = readableTarget(entry.target, site).replace(/^device\//, '');
    return {
      ms: msOf(entry.timeUnixNs),
      text: `${target}: ${text}${reason && ` (${reason})`}`,
      actor: entry.actor,
    };
  });
  const moves = takeovers.map(({ segment, from, to, beganUnixMs }) => ({
    ms: Number(beganUnixMs),
    text: `${segment}: ${from} → ${to}`,
    actor: '',
  }));
  return [...alarms, ...commands, ...moves].sort((a, b) => b.ms - a.ms);
}

const raisedIn = ({ alarms }: Missed) =>
  alarms.filter(({ transition, announced }) => transition === 'RAISED' && announced);

/** Returns undefined for an entry that is not listed. A refused command has changed nothing. */
function kindOf(entry: AuditEntry, site: Site | undefined): Kind | undefined {
  const { action, target, actor, refused, after } = entry;
  const change = changeOf(entry, site);
  if (change) return change;

  if (refused || isBookkeepingCommand(target, actor, site)) return undefined;
  if (action !== 'setpoint' && action !== 'action') return undefined;
  if (!isRunSwitch(target, site)) return action;

  if (after === 'true') return 'start';
  return mayBeProgram(actor) ? undefined : 'stop';
}

function describeOperations(kind: Kind, missed: Missed, site: Site | undefined): string[] {
  const [verb, noun] = KINDS[kind];
  const phrase = (count: number) => `${verb} ${count} ${noun}${count === 1 ? '' : 's'}`;

  const operations = missed.audit.filter((entry) => kindOf(entry, site) === kind);
  const users = [...new Set(operations.map(({ actor }) => actor))];
  if (operations.length === 0) return [];
  if (users.length > NAMED_MAX) return [`${users.length} users ${phrase(operations.length)}`];

  const countOf = (user: string) => operations.filter(({ actor }) => actor === user).length;
  return [formatList(users.map((user) => `${user} ${phrase(countOf(user))}`))];
}
