// Builds the three lines of the status banner: the problem, the remedy, and the owners of the
// segments. This module does no I/O.
//
// It reports the first of these that applies: no leader, a restore rehearsal, a segment without an
// owner, the worst alarm, normal operation. A flood adds to the alarm, and never replaces it. An
// unknown state is never reported as normal.

import { formatMeasured } from '../../command/entry';
import { quietTitleOf, unevaluatedOf, worstFirst } from '../../data/alarms';
import { isControlled } from '../../data/controlled';
import { describeLostNode, lostNodeOf } from '../../data/lost-node';
import { numberOf } from '../../data/store';
import {
  describeAlarm,
  priorityOf,
  type Priority,
  tagOfAlarm,
  guidanceOf,
  withQuotes,
} from '../../format/alarm';
import { describeLimit } from '../../format/limit';
import { formatList } from '../../format/list';
import { formatUnit } from '../../format/number';
import { systemAlarmOf } from '../../format/system-alarm';
import { formatAge, formatClock, formatDuration, formatZonedClock } from '../../format/time';
import type {
  AlarmStatus,
  FloodStatus,
  ListAlarmsResponse,
} from '../../gen/labkeeper/v1/alarm_pb.js';
import { type GetClusterStatusResponse, NodeRole } from '../../gen/labkeeper/v1/cluster_pb.js';
import type { Control } from '../../gen/labkeeper/v1/control_pb.js';
import type { ListSuspendedWorkResponse } from '../../gen/labkeeper/v1/outage_pb.js';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';
import type { Value } from '../../gen/labkeeper/v1/value_pb.js';
import { ELECTION_MS_MAX, type LinkView } from '../../live/link-view';
import { unownedSegments } from './owner';
import { describePausedWork } from './paused';
import {
  type AlarmTarget,
  alarmTargetOf,
  describeOwners,
  isOutageAlarm,
} from '../../data/alarm-target';

/** The inputs. Undefined means unknown. */
export interface StatusInput {
  link: Pick<LinkView, 'phase' | 'sinceMs' | 'reachable' | 'known' | 'removedUrl'>;
  /** Whether the cluster status is recent. */
  isFresh: boolean;
  cluster: GetClusterStatusResponse | undefined;
  alarms: ListAlarmsResponse | undefined;
  /** The time of the alarm list if it is stale (site time, UTC, ms). */
  alarmsAsOfMs: number | undefined;
  site: Site | undefined;
  control: readonly Control[] | undefined;
  /** The work that waits after an outage. */
  pausedWork?: ListSuspendedWorkResponse | undefined;
  /** Returns a tag's value if its quality is good. */
  goodValueOf: (tag: string) => Value | undefined;
  /** Whether this is a replay. */
  isReplay: boolean;
  /** UTC at the site, ms. */
  nowMs: number;
}

export interface Status {
  /** `dead`: there is no leader, or a segment has no owner. `unknown`: there is no current data. */
  kind: 'normal' | 'alarm' | 'dead' | 'unknown';
  /** What is wrong. */
  title: string;
  /** What to do. */
  advice: string;
  /** Who controls the devices, and other context. */
  context: string;
  /** The alarm that it describes. */
  alarm?: AlarmStatus | undefined;
  priority?: Priority | undefined;
  /** Where to act. */
  target?: AlarmTarget | undefined;
}

const MINUTE_MS = 60_000;
const PAUSED_ADVICE = 'Check the devices. Then resume or stop the paused work.';

/**
 * A rehearsal never has segment owners, and its alarms do not describe the real lab, so neither is
 * reported.
 */
const REHEARSAL: Status = {
  kind: 'unknown',
  title: 'This node is a restore rehearsal.',
  advice: 'It shows a backup and controls no device.',
  context: '',
};

export function statusOf(input: StatusInput): Status {
  const { link, cluster, alarms, nowMs } = input;
  if (link.phase !== 'live' && (link.phase === 'connecting' || link.sinceMs > ELECTION_MS_MAX))
    return withoutLeader(input);
  if (cluster?.rehearsal) return REHEARSAL;
  if (!cluster || !alarms)
    return {
      kind: 'unknown',
      title: 'Loading …',
      advice: 'Waiting for the alarm list.',
      context: '',
    };
  const unowned = unownedSegments(cluster, nowMs);
  if (unowned.names.length > 0) return withoutOwner(unowned, cluster);

  const worst = worstFirst(alarms.alarms);
  const [alarm] = worst;
  if (!alarm) return normalStatus(alarms.alarms, cluster, input);

  const status = withOutage(alarmStatus(alarm, input), worst, input);
  const describeLoss = (each: AlarmStatus) =>
    lostNodeOf(each) && input.isFresh ? describeLostNode(lostNodeOf(each), cluster) : '';
  const otherLosses = worst.filter((each) => each !== alarm).map(describeLoss);
  const context = [...otherLosses, describeFloods(alarms.floods, input), status.context];

  const loss = describeLoss(alarm);
  return {
    ...status,
    ...(loss && { title: loss, advice: guidanceOf(alarm) }),
    context: context.filter(Boolean).join(' '),
  };
}

/**
 * The age of an alarm about an outage says when control returned, and would be read as the length of
 * the outage. Paused work is also named after a worse alarm, which an outage often causes.
 */
function withOutage(status: Status, alarms: readonly AlarmStatus[], input: StatusInput): Status {
  const { alarm } = status;
  if (!alarm?.active) return status;

  const paused = describePausedWork(input.pausedWork, input.site);
  if (isOutageAlarm(alarm)) return { ...status, title: paused, advice: PAUSED_ADVICE };

  const isAboutHolds = systemAlarmOf(alarm.alarm)?.kind === 'OutageHolds';
  const title = isAboutHolds ? 'Setpoints are held after an outage.' : status.title;
  const hasPausedWork = alarms.some((each) => each.active && isOutageAlarm(each));
  return { ...status, title: hasPausedWork ? `${title} ${paused}` : title };
}

function withoutLeader({ link, nowMs }: StatusInput): Status {
  const { phase, sinceMs, reachable, known } = link;
  if (phase === 'connecting' && sinceMs <= ELECTION_MS_MAX)
    return { kind: 'unknown', title: 'Loading …', advice: '', context: '' };
  const since = `No leader since ${formatZonedClock(nowMs - sinceMs)}. The data below is stale.`;
  if (link.removedUrl)
    return {
      kind: 'dead',
      title: `The node at ${link.removedUrl} was removed from the site.`,
      advice: 'Open the address of another node.',
      context: 'The data below is stale.',
    };
  if (reachable === 0)
    return {
      kind: 'dead',
      title: 'No node responds.',
      advice: 'Check this computer’s network, then that the nodes are running.',
      context: since,
    };
  const needed = Math.floor(known / 2) + 1;
  const advice =
    reachable < needed
      ? `Start another node: ${needed} of ${known} must run. Until then nothing can be set or acknowledged.`
      : 'The nodes respond, but do not agree on a leader: check the network between them.';
  return {
    kind: 'dead',
    title: `No leader: ${reachable} of ${known} nodes ${reachable === 1 ? 'responds' : 'respond'}.`,
    advice,
    context: since,
  };
}

function withoutOwner(
  { names, since }: ReturnType<typeof unownedSegments>,
  { nodes, segments }: GetClusterStatusResponse,
): Status {
  const lost = nodes.filter(({ role }) => role === NodeRole.UNREACHABLE).map(({ name }) => name);
  const homeNodes = [
    ...new Set(
      segments.filter(({ name, home }) => names.includes(name) && home).map(({ home }) => home),
    ),
  ];
  const advice = lost.length > 0 ? `Start ${formatList(lost)}.` : 'See Cluster for the cause.';
  return {
    kind: 'dead',
    title: since
      ? `No node has controlled ${formatList(names)} since ${since}.`
      : `No node controls ${formatList(names)}.`,
    advice: `${advice} Until then its values are stale, and nothing can be set.`,
    context: homeNodes.length > 0 ? `Home: ${formatList(homeNodes)}.` : '',
    target: 'cluster',
  };
}

/** Describes the floods that have not ended, or returns an empty string. */
function describeFloods(all: readonly FloodStatus[], { site, nowMs }: StatusInput): string {
  const floods = all.filter(({ endedUnixNs }) => endedUnixNs === undefined);
  const [first] = [...floods].sort((a, b) => Number(a.beganUnixNs - b.beganUnixNs));
  const [largest] = [...floods].sort((a, b) => Number(b.alarms - a.alarms));
  if (!first || !largest) return '';

  const count = floods.reduce((sum, each) => sum + each.alarms, 0n);
  const place = `${floods.length > 1 ? `${largest.alarms} of them ` : ''}in ${largest.area}`;
  const { displayName, source } = describeAlarm(first.firstOut, site);
  const flood = `Flood: ${count} alarms in ${ageOf(first.beganUnixNs, nowMs)}, ${place}.`;
  return `${flood} The first was ${displayName}, ${source}.`;
}

function causeAndAction(alarm: AlarmStatus): string {
  const isPast = !alarm.active && alarm.text !== '';
  const message = isPast ? `Earlier message: ${alarm.text}` : alarm.text;
  return [withQuotes(message), guidanceOf(alarm)].filter(Boolean).join('. ');
}

function alarmTitle(alarm: AlarmStatus, input: StatusInput): string {
  const { displayName, source } = describeAlarm(alarm.alarm, input.site);
  const tag = tagOfAlarm(alarm.alarm);
  if (!alarm.active) {
    const remaining = alarm.acknowledged ? 'to be reset' : 'not acknowledged';
    const subject = tag ? displayName : `${displayName} (${source})`;
    return `Cleared at ${clockOf(alarm.sinceUnixNs)}, ${remaining}: ${subject}.`;
  }

  const subject = tag
    ? displayName
    : alarm.alarm.endsWith('/comm-fault')
      ? `${source} is not responding`
      : `${displayName}: ${source}`;
  const parts = [...valueAndLimit(alarm, input), `for ${ageOf(alarm.raisedUnixNs, input.nowMs)}`];
  return `${subject}${tag ? ':' : ','} ${parts.join(', ')}.`;
}

function alarmStatus(alarm: AlarmStatus, input: StatusInput): Status {
  return {
    kind: 'alarm',
    title: alarmTitle(alarm, input),
    advice: [causeAndAction(alarm), alarm.active && timeLeft(alarm, input.nowMs)]
      .filter(Boolean)
      .join(' '),
    context: [
      describeOwners(alarm, input.site, input.cluster, input.control),
      describeAcknowledgement(alarm),
      asOf(input),
    ]
      .filter(Boolean)
      .join(' '),
    alarm,
    priority: priorityOf(alarm.priority),
    target: alarmTargetOf(alarm, input.site),
  };
}

function normalStatus(
  alarms: readonly AlarmStatus[],
  cluster: GetClusterStatusResponse,
  { isFresh, isReplay, alarmsAsOfMs, site }: StatusInput,
): Status {
  if (isReplay)
    return {
      kind: 'normal',
      title: 'Nothing needed attention.',
      advice: 'No alarm was active.',
      context: '',
    };
  // A stale empty list does not prove that there are no alarms now.
  if (!isFresh || alarmsAsOfMs !== undefined)
    return {
      kind: 'unknown',
      title: 'The site’s status is unknown.',
      advice: 'Retrying.',
      context: '',
    };
  const { segments } = cluster;
  // A held tag accepts no setpoints, and its ramp stalls. Only the stalled ramp raises an alarm,
  // and only from feature level 3 on.
  const [held] = segments.flatMap((segment) => segment.held);
  if (held)
    return {
      kind: 'unknown',
      title: `${held.tag} is held.`,
      advice: 'Check the device, then release it.',
      context: '',
    };
  // `system/not-evaluated` follows only after a delay, and only from feature level 4 on.
  const [unevaluated] = unevaluatedOf(alarms);
  if (unevaluated) {
    const { displayName, source } = describeAlarm(unevaluated.alarm, site);
    const advice = `Check the input of ${displayName}, ${source}: ${unevaluated.badQuality}.`;
    return { kind: 'unknown', title: quietTitleOf(alarms), advice, context: '' };
  }
  const controlled = segments.filter((segment) => isControlled(segment, cluster)).length;
  const sum = (of: 'devices' | 'devicesOnline') =>
    segments.reduce((all, segment) => all + segment[of], 0);
  const [devices, online] = [sum('devices'), sum('devicesOnline')];
  const shelved = alarms.filter(({ state }) => state === 'shelved').length;
  return {
    ...(controlled < segments.length
      ? { kind: 'unknown', title: 'Waiting for a takeover.' }
      : { kind: 'normal', title: quietTitleOf(alarms) }),
    advice:
      segments.length === 0
        ? 'The site has no segments. Add them to site.toml, and apply the file.'
        : `${controlled} of ${segments.length} segments are controlled, ${online} of ${devices} devices respond.`,
    context: shelved > 0 ? `${shelved} ${shelved === 1 ? 'alarm is' : 'alarms are'} shelved.` : '',
  };
}

/**
 * Returns parts such as "5.62 K" and "above 5 K". Uses the last known value if the current one is
 * not good.
 */
function valueAndLimit(alarm: AlarmStatus, { site, goodValueOf }: StatusInput): string[] {
  const tag = tagOfAlarm(alarm.alarm);
  if (!tag) return [];
  const value = goodValueOf(tag) ?? alarm.value;
  const [, device = '', name = '', alarmName = ''] = alarm.alarm.split('/');
  const tagConfig = site?.devices[device]?.tags[name];
  // A number that is beyond its instrument's range is given in words.
  if (value?.kind.case === 'text' && (tagConfig?.overRange || tagConfig?.underRange))
    return [value.kind.value];

  const shown = value
    ? `${formatMeasured(value, site?.devices[device]?.tags[name])} ${formatUnit(alarm.unit)}`.trim()
    : '';
  const config = site?.devices[device]?.tags[name]?.alarms.find((each) => each.name === alarmName);
  const limit = config ? describeLimit(config, numberOf(value), alarm.unit, alarm.active) : '';
  return [shown && (goodValueOf(tag) ? shown : `last known ${shown}`), limit].filter(
    (part) => part !== '',
  );
}

function timeLeft({ responseTimeMs, raisedUnixNs }: AlarmStatus, nowMs: number): string {
  if (responseTimeMs === undefined || raisedUnixNs === undefined) return '';
  const leftMs = Number(raisedUnixNs / 1_000_000n + responseTimeMs) - nowMs;
  return leftMs > 0
    ? `${leftMs < MINUTE_MS ? 'Less than a minute' : formatDuration(leftMs)} left.`
    : `This was due at ${clockOf(raisedUnixNs + responseTimeMs * 1_000_000n)}.`;
}

function describeAcknowledgement({
  acknowledged,
  acknowledgedBy,
  acknowledgedUnixNs,
  comments,
  occurrence,
}: AlarmStatus): string {
  if (!acknowledged || !acknowledgedBy) return '';
  const at = acknowledgedUnixNs === undefined ? '' : ` at ${clockOf(acknowledgedUnixNs)}`;
  const lastComment = comments.filter((comment) => comment.occurrence === occurrence).at(-1);
  return `${acknowledgedBy} acknowledged it${at}${lastComment ? `: “${lastComment.text}”` : '.'}`;
}

function asOf({ alarmsAsOfMs }: StatusInput): string {
  return alarmsAsOfMs === undefined ? '' : `As of ${formatZonedClock(alarmsAsOfMs)}.`;
}

/** Formats an age without seconds, so that the sentence does not keep changing. */
function ageOf(unixNs: bigint | undefined, nowMs: number): string {
  const ageMs = nowMs - Number((unixNs ?? 0n) / 1_000_000n);
  return ageMs < MINUTE_MS ? 'less than a minute' : formatAge(ageMs);
}

/** "16:24". */
function clockOf(unixNs: bigint): string {
  return formatClock(Number(unixNs / 1_000_000n)).slice(0, 5);
}
