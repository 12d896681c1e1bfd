// Reconstructs the lab's state at a past time from recorded data, as the same messages that a node
// sends for live data. This module does no I/O.
//
// A value holds until the next recorded value or the start of a gap. The site configuration is the
// current one, because old ones are not retained.

import { create, type MessageInitShape } from '@bufbuild/protobuf';
import {
  type AlarmJournalEntry,
  type AlarmStatus,
  AlarmStatusSchema,
} from '../gen/labkeeper/v1/alarm_pb.js';
import type { ListAuditResponse } from '../gen/labkeeper/v1/audit_pb.js';
import {
  type GetClusterStatusResponse,
  GetClusterStatusResponseSchema,
  NodeRole,
  NodeStatusSchema,
  type SegmentStatus,
  SegmentStatusSchema,
  type TakeoverStatus,
} from '../gen/labkeeper/v1/cluster_pb.js';
import type { Command } from '../gen/labkeeper/v1/command_pb.js';
import { HistoryGapReason, type TagHistory } from '../gen/labkeeper/v1/history_pb.js';
import type { Alarm, Site } from '../gen/labkeeper/v1/site_pb.js';
import { type TagReading, TagReadingSchema } from '../gen/labkeeper/v1/tag_pb.js';
import { Quality, SampleSchema, type Value, ValueSchema } from '../gen/labkeeper/v1/value_pb.js';
import { worstFirst } from './alarms';
import { takeoversIn, completeSince } from './from-audit';
import { timeOf } from './journal';
import { samplesOf } from './series';

/** The suffix that selects a tag's setpoint history. */
export const SETPOINT = '@setpoint';
/** The owner that is shown if the records do not go back far enough. */
const UNKNOWN_OWNER = 'an unknown node';
/** The quality for an hourly rollup, which is an average and not a reading. */
const ROLLUP_QUALITY = Quality.UNCERTAIN_STALE;

/** Returns the tags' readings and setpoints at `ms`, from their histories. */
export function readingsAt(
  ms: number,
  histories: readonly TagHistory[],
  site: Site | undefined,
  ownerOf: (segment: string) => string,
): TagReading[] {
  const byName = groupBy(histories, ({ tag }) => tag);
  const names = new Set(histories.map(({ tag }) => tag.replace(SETPOINT, '')));
  return [...names].sort().map((tag) => {
    const [segment = '', name = '', tagName = ''] = tag.split('/');
    const device = site?.devices[name];
    const config = device?.tags[tagName];
    const messages = byName.get(tag) ?? [];
    const setpoint = sampleAt(ms, byName.get(tag + SETPOINT) ?? []);
    return create(TagReadingSchema, {
      tag,
      unit: messages.at(-1)?.unit || (config?.unit ?? ''),
      type: messages.at(-1)?.type || (config?.type ?? ''),
      owner: ownerOf(segment),
      pollMs: device?.pollMs ?? 0n,
      description: config?.description ?? '',
      ...(config && { access: config.access, labels: config.labels }),
      ...(config?.display && { display: config.display }),
      ...(config?.limits && { limits: config.limits }),
      ...(messages.length > 0 && {
        sample: sampleAt(ms, messages) ?? { quality: Quality.UNSPECIFIED },
      }),
      ...(setpoint?.value && { setpoint: { value: setpoint.value } }),
    });
  });
}

/** Returns a series' sample at `ms`, or undefined if there is none. */
function sampleAt(
  ms: number,
  messages: readonly TagHistory[],
): MessageInitShape<typeof SampleSchema> | undefined {
  const gap = messages
    .flatMap(({ gaps }) => gaps)
    .find(({ fromUnixMs, toUnixMs }) => Number(fromUnixMs) <= ms && ms < Number(toUnixMs));
  if (gap)
    return gap.reason === HistoryGapReason.NO_OWNER
      ? { quality: Quality.BAD_NOT_OWNED }
      : undefined;
  const rows = messages.flatMap(({ text, type, ...columns }) =>
    samplesOf(columns).map((sample, row) => ({
      ...sample,
      value: valueOf(sample.value, text[row], type),
    })),
  );
  const row = rows.findLast(({ at }) => at <= ms);
  if (!row) return undefined;
  const { at, value, quality, intervalMs = 0 } = row;
  const isGood = quality === Quality.GOOD;
  return {
    timeUnixNs: nsOf(isGood && intervalMs === 0 ? ms : at),
    quality: isGood && intervalMs > 0 ? ROLLUP_QUALITY : quality,
    ...(value && { value }),
  };
}

function valueOf(value: number, text: string | undefined, type: string): Value | undefined {
  if (text !== undefined) return create(ValueSchema, { kind: { case: 'text', value: text } });
  if (Number.isNaN(value)) return undefined;
  return create(ValueSchema, {
    kind: type === 'bool' ? { case: 'boolean', value: value !== 0 } : { case: 'number', value },
  });
}

/**
 * Returns the segment owners at `ms`, and the takeovers that had started by then. `moves` has the
 * audit entries about ownership.
 */
export function clusterAt(
  ms: number,
  cluster: GetClusterStatusResponse,
  moves: ListAuditResponse,
): GetClusterStatusResponse {
  const all = takeoversIn(moves.entries, cluster.takeovers);
  const takeovers = all.filter(({ beganUnixMs }) => beganUnixMs <= ms);
  const segments = cluster.segments.map((segment) => {
    const owner = ownerAt(ms, segment, all, completeSince(moves) <= ms);
    const { name, devices } = segment;
    return create(SegmentStatusSchema, {
      name,
      devices,
      owner,
      sinceUnixMs: BigInt(Math.floor(ms)),
      leaseRemainingMs: 1n,
    });
  });
  const owners = [...new Set(segments.map(({ owner }) => owner))].filter((name) => name !== '');
  const { siteName, siteVersion, initialised, timezone } = cluster;
  const nodes = owners.map((name) => create(NodeStatusSchema, { name, role: NodeRole.FOLLOWER }));
  return create(GetClusterStatusResponseSchema, {
    siteName,
    siteVersion,
    initialised,
    timezone,
    segments,
    nodes,
    takeovers,
  });
}

/**
 * Returns a segment's owner at `ms`, or an empty string if it had none. `isComplete` means that no
 * later takeover is missing.
 */
function ownerAt(
  ms: number,
  { name, owner, sinceUnixMs }: SegmentStatus,
  takeovers: readonly TakeoverStatus[],
  isComplete: boolean,
): string {
  // Takeovers are sorted newest first.
  const segmentTakeovers = takeovers.filter(({ segment }) => segment === name);
  const last = segmentTakeovers.find(({ beganUnixMs }) => Number(beganUnixMs) <= ms);
  if (last && ms < Number(last.beganUnixMs + (last.enabledMs ?? last.assignedMs))) return '';
  if (Number(sinceUnixMs) <= ms) return owner;
  return last?.to ?? (isComplete ? segmentTakeovers.at(-1)?.from : undefined) ?? UNKNOWN_OWNER;
}

/** Returns a command in its state at `ms`. */
export function commandAt(ms: number, command: Command): Command {
  const steps = command.steps.filter((step) => timeOf(step) <= ms);
  const last = steps.at(-1);
  return last && steps.length < command.steps.length
    ? { ...command, steps, state: last.state, error: undefined }
    : command;
}

/** Looks up an alarm's configuration by its path. */
type AlarmConfigLookup = (path: string) => { alarm: Alarm; unit: string } | undefined;

/**
 * Returns the alarms that were listed at `ms`, most urgent first. `present` has the current alarms.
 * `journal` is sorted newest first, and must include the last change before `ms` of each alarm that
 * has changed since.
 */
export function alarmsAt(
  ms: number,
  present: readonly AlarmStatus[],
  journal: readonly AlarmJournalEntry[],
  configOf: AlarmConfigLookup,
): AlarmStatus[] {
  const byAlarm = groupBy(journal, ({ alarm }) => alarm);
  const changed = changedSince(ms, journal);
  const reconstructed = [...changed].flatMap((alarm) => {
    const entries = byAlarm.get(alarm) ?? [];
    const before = entries.filter((entry) => !isAfter(ms, entry));
    if (before[0] === undefined || before[0].state === 'normal') return [];
    const ended = entries.findLast(
      (entry) => isAfter(ms, entry) && entry.transition.startsWith('UNSHELVED'),
    )?.timeUnixNs;
    const untilUnixNs =
      ended ?? present.find((each) => each.alarm === alarm)?.shelf?.untilUnixNs ?? 0n;
    return [statusOf(before, configOf(alarm), untilUnixNs)];
  });
  const all = [...present.filter(({ alarm }) => !changed.has(alarm)), ...reconstructed];
  const annunciated = worstFirst(all);
  return [...annunciated, ...all.filter((alarm) => !annunciated.includes(alarm))];
}

/** Returns the alarms that have changed since `ms`. */
export function changedSince(
  ms: number,
  journal: readonly AlarmJournalEntry[],
): ReadonlySet<string> {
  return new Set(journal.filter((entry) => isAfter(ms, entry)).map(({ alarm }) => alarm));
}

const nsOf = (ms: number) => BigInt(Math.floor(ms)) * 1_000_000n;
const isAfter = (ms: number, { timeUnixNs }: AlarmJournalEntry) => timeUnixNs > nsOf(ms);

/**
 * Builds an alarm's status from its journal entries, newest first. `untilUnixNs` is when its
 * shelving ended or will end.
 */
function statusOf(
  entries: readonly AlarmJournalEntry[],
  config: ReturnType<AlarmConfigLookup>,
  untilUnixNs: bigint,
): AlarmStatus {
  const [last] = entries as [AlarmJournalEntry];
  const latest = (...transitions: string[]) =>
    entries.find(({ transition }) => transitions.includes(transition));
  const raised = latest('RAISED');
  // An escalation or a repeated announcement makes the alarm unacknowledged again.
  const decisive = entries.find(
    ({ transition, state }) =>
      ['ACK', 'RAISED'].includes(transition) || state.endsWith('unacknowledged'),
  );
  const acknowledgement = decisive?.transition === 'ACK' ? decisive : undefined;
  const previousStateIndex = entries.findIndex((entry) => entry.state !== last.state);
  const since = entries.at(previousStateIndex < 0 ? -1 : previousStateIndex - 1) ?? last;
  const { alarm, state, priority, occurrence, severity, value } = last;
  const { guidance = '', consequence = '', responseTimeMs } = config?.alarm ?? {};
  const { actor: by = '', text: reason = '' } = latest('SHELVED', 'OOS') ?? {};
  return create(AlarmStatusSchema, {
    ...{
      alarm,
      state,
      priority,
      occurrence,
      severity,
      action: guidance,
      consequence,
      unit: config?.unit ?? '',
    },
    ...(value && { value }),
    ...(responseTimeMs !== undefined && { responseTimeMs }),
    active: latest('RAISED', 'CLEARED', 'CLEARED-LATCHED')?.transition === 'RAISED',
    acknowledged: acknowledgement !== undefined,
    ...(acknowledgement && {
      acknowledgedBy: acknowledgement.actor,
      acknowledgedUnixNs: acknowledgement.timeUnixNs,
    }),
    ...(raised && { raisedUnixNs: raised.timeUnixNs }),
    sinceUnixNs: since.timeUnixNs,
    suppressed: state === 'suppressed',
    ...(state === 'shelved' && { shelf: { by, reason, untilUnixNs } }),
    ...(state === 'out_of_service' && {
      outOfService: { by, reason, sinceUnixNs: since.timeUnixNs },
    }),
  });
}

function groupBy<T>(
  all: readonly T[],
  nameOf: (item: T) => string,
): ReadonlyMap<string, readonly T[]> {
  const groups = new Map<string, T[]>();
  for (const item of all) groups.set(nameOf(item), [...(groups.get(nameOf(item)) ?? []), item]);
  return groups;
}
