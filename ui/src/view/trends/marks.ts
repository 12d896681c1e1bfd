// Builds the event markers of a trend: raised alarms, commands, takeovers and notes. This module
// does no I/O.

import { formatSetpoint, type Labels } from '../../command/entry';
import { startOf } from '../../command/recent';
import { devicesOfAlarm } from '../../data/alarm-equipment';
import type { Span } from '../../data/series';
import { describeAlarm, priorityOf, type Priority, tagOfAlarm } from '../../format/alarm';
import { formatUnit } from '../../format/number';
import { formatSpan } from '../../format/time';
import type { AlarmJournalEntry, AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
import type { TakeoverStatus } from '../../gen/labkeeper/v1/cluster_pb.js';
import { type Command, CommandKind, CommandState } from '../../gen/labkeeper/v1/command_pb.js';
import type { Site } from '../../gen/labkeeper/v1/site_pb.js';
import type { NoteMark } from '../../state/notes.svelte';

/** An event marker. `from` equals `to` unless the event had a duration. */
export interface Mark extends Span {
  id: string;
  text: string;
  kind: 'alarm' | 'command' | 'takeover' | 'note';
  /** Set for an alarm. */
  priority?: Priority;
  /** For an alarm, its own tag, or else the names of the devices that it concerns. */
  about?: readonly string[];
}

/** The transitions that annunciate an alarm. */
const RAISING_TRANSITIONS = ['RAISED', 'ESCALATED', 'REALARM'];

/** Number of 14-pixel markers that fit across a screen. */
const MARKERS_MAX = 60;

/** This many characters of a note fill the line below the plot. */
const NOTE_LENGTH_MAX = 140;

const msOf = (unixNs: bigint) => Number(unixNs / 1_000_000n);

/**
 * Returns a marker for each raised alarm, from the journal and, for the latest, from the alarm
 * list.
 */
export function alarmMarks(
  journal: readonly AlarmJournalEntry[],
  listed: readonly AlarmStatus[],
  site?: Site,
): Mark[] {
  const raisedEntries = journal
    .filter(({ transition }) => RAISING_TRANSITIONS.includes(transition))
    .map((entry) => ({ ...entry, at: entry.timeUnixNs }));
  const present = listed.map((status) => ({ ...status, at: status.raisedUnixNs ?? 0n }));
  const marks = [...raisedEntries, ...present].flatMap((raised): Mark[] => {
    const { alarm, occurrence, priority, at } = raised;
    const urgency = priorityOf(priority);
    if (!urgency || at === 0n) return [];
    const { displayName, source } = describeAlarm(alarm, site);
    return [
      {
        id: `${alarm} ${occurrence}`,
        kind: 'alarm',
        priority: urgency,
        about: tagOfAlarm(alarm) ? [tagOfAlarm(alarm)] : devicesOfAlarm(raised),
        text: `${displayName}, ${source}`,
        from: msOf(at),
        to: msOf(at),
      },
    ];
  });
  return [...new Map(marks.map((mark) => [mark.id, mark])).values()];
}

/**
 * Returns the time (UTC, ms) from which the journal is complete, or 0 if it starts at its first
 * entry.
 */
export function journalCompleteSince(journal: readonly AlarmJournalEntry[]): number {
  const oldest = journal.at(-1);
  return oldest && oldest.number > 1n ? msOf(oldest.timeUnixNs) : 0;
}

/** Returns the alarm markers that belong to these tags, or to their devices. */
export function marksForTags(marks: readonly Mark[], tags: readonly string[]): Mark[] {
  const wanted = new Set(tags.flatMap((tag) => [tag, tag.split('/')[1]]));
  return marks.filter(({ about }) => about?.some((each) => wanted.has(each)));
}

/** Returns a marker for each command to these tags, without duplicates. */
export function commandMarks(
  commands: readonly Command[],
  tags: readonly string[],
  unitOf: (tag: string) => string,
  labelsOf?: (tag: string) => Labels | undefined,
): Mark[] {
  // Refused commands changed nothing.
  const accepted = commands.filter(
    ({ tag, state }) => tags.includes(tag) && state !== CommandState.REJECTED,
  );
  return [...new Map(accepted.map((command) => [command.id, command])).values()].map((command) => {
    const valueText =
      command.kind === CommandKind.ACTION
        ? 'run'
        : `${formatSetpoint(command.value, labelsOf?.(command.tag))} ${formatUnit(unitOf(command.tag))}`;
    const text = `${command.actor}: ${valueText}`.trim();
    return { id: command.id, kind: 'command', text, from: startOf(command), to: startOf(command) };
  });
}

/** Returns a marker for each note. The Logbook page has the whole text. */
export function noteMarks(notes: readonly NoteMark[]): Mark[] {
  return notes.map(({ note, author, text, atMs, endMs }) => {
    const start = text.length > NOTE_LENGTH_MAX ? `${text.slice(0, NOTE_LENGTH_MAX)}…` : text;
    return {
      id: `note ${note.number}`,
      kind: 'note',
      text: `${author}: ${start}`,
      from: atMs,
      to: endMs,
    };
  });
}

/**
 * Merges markers that would overlap in a plot of `lengthMs`. A script can send hundreds of commands
 * in that time.
 */
export function mergeOverlapping(marks: readonly Mark[], lengthMs: number): Mark[] {
  const groups: { first: Mark; more: number }[] = [];
  for (const mark of [...marks].sort((a, b) => a.from - b.from)) {
    const group = groups.at(-1);
    if (group && mark.from - group.first.from < lengthMs / MARKERS_MAX) group.more += 1;
    else groups.push({ first: mark, more: 0 });
  }
  return groups.map(({ first, more }) =>
    more > 0 ? { ...first, text: `${first.text}, and ${more} more` } : first,
  );
}

/** Returns a marker for each period in which these tags' segments were not controlled. */
export function takeoverMarks(
  takeovers: readonly TakeoverStatus[],
  tags: readonly string[],
  now: number,
): Mark[] {
  const affectsTags = ({ segment, from }: TakeoverStatus) =>
    from !== '' && tags.some((tag) => tag.startsWith(`${segment}/`));
  return takeovers
    .filter(affectsTags)
    .map(({ segment, epoch, from, to, beganUnixMs, enabledMs }) => {
      const began = Number(beganUnixMs);
      const mark = (text: string, to: number): Mark => ({
        id: `${segment} ${epoch}`,
        kind: 'takeover',
        text,
        from: began,
        to,
      });
      if (enabledMs !== undefined)
        return mark(`${from} → ${to}, ${formatSpan(Number(enabledMs))}`, began + Number(enabledMs));
      // A takeover that never completed lasts until the next one starts.
      const later = takeovers
        .filter((takeover) => takeover.segment === segment && takeover.epoch > epoch)
        .map((takeover) => Number(takeover.beganUnixMs));
      if (later.length === 0) return mark(`${from} → ${to}, in progress`, now);
      return mark(`${from} → ${to}, not finished`, Math.max(began, Math.min(...later)));
    });
}

/** Returns the markers within a span, sorted by time. */
export function marksInSpan(marks: readonly Mark[], { from, to }: Span): Mark[] {
  return marks.filter((mark) => mark.to >= from && mark.from <= to).sort((a, b) => a.from - b.from);
}
