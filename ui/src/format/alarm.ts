// Formats alarm priorities, and describes an alarm's problem and location from its path.

import type { AlarmStatus } from '../gen/labkeeper/v1/alarm_pb.js';
import type { Site } from '../gen/labkeeper/v1/site_pb.js';
import { systemAlarmOf } from './system-alarm';

/** 1 critical, 2 high, 3 medium, 4 low. Diagnostic alarms appear only in the journal. */
export type Priority = 1 | 2 | 3 | 4;

const PRIORITY_NAMES = ['critical', 'high', 'medium', 'low'] as const;
export const PRIORITIES = [1, 2, 3, 4] as const;

/** The alarm names that describe a state, so that "is" fits before them. */
const STATE = /^(high|low|warm|hot|cold|open|closed|empty|full|stale|(too|very|out of|off) .*)$/;

export function priorityOf(name: string): Priority | undefined {
  return PRIORITIES.find((priority) => PRIORITY_NAMES[priority - 1] === name);
}

export function priorityName(priority: Priority): string {
  return PRIORITY_NAMES[priority - 1] ?? '';
}

/** Returns a tag's display name: its `title`, or else its name in words. */
export function nameOfTag(device: string, tag: string, site?: Pick<Site, 'devices'>): string {
  return site?.devices[device]?.tags[tag]?.display?.title || humanize(tag);
}

/** Returns the display name of the tag "segment/device/tag". */
export function titleOf(path: string, site?: Pick<Site, 'devices'>): string {
  return describeTag(path, site).displayName;
}

/**
 * "cryo/cryostat-1/cold_head/too_warm" is "Cold head is too warm" at "cryostat-1";
 * "system/node-lost/lab-a" is "The node does not respond" at "lab-a". The nodes have the same rules
 * in `proto/model/src/alarm_title.rs`.
 */
export function describeAlarm(
  path: string,
  site?: Pick<Site, 'devices'>,
): { displayName: string; source: string } {
  const parts = path.split('/');
  const [first = '', second = '', third = '', fourth] = parts;
  if (fourth !== undefined)
    return {
      displayName: titleOfTagAlarm(third, nameOfTag(second, third, site), fourth),
      source: second,
    };
  if (first === 'system')
    return { displayName: systemAlarmOf(path)?.title ?? humanize(second), source: third };
  if (first === 'interlock') return { displayName: humanize(`interlock ${third}`), source: second };
  return {
    displayName: third === 'comm-fault' ? 'Not responding' : humanize(third),
    source: second,
  };
}

/** Describes an alarm in a live list. A title alone would say that its condition still holds. */
export function describeLiveAlarm(
  { alarm, active }: Pick<AlarmStatus, 'alarm' | 'active'>,
  site?: Pick<Site, 'devices'>,
): { displayName: string; source: string } {
  const { displayName, source } = describeAlarm(alarm, site);
  return { displayName: active ? displayName : `Cleared: ${displayName}`, source };
}

/** Joins the names of a tag and its alarm, unless one repeats the other. */
function titleOfTagAlarm(tag: string, tagTitle: string, alarm: string): string {
  // Every program has these two alarms.
  if (tag === 'failed' && alarm === 'run') return 'The run has failed';
  if (tag === 'journal_full' && alarm === 'run') return "The run's journal is full";

  const problem = alarm === 'range' ? 'out of range' : humanize(alarm).toLowerCase();

  // The spaces restrict the comparisons to whole words.
  const tagWords = ` ${tagTitle.toLowerCase()} `;
  const problemWords = ` ${problem} `;
  if (tagWords.endsWith(problemWords)) return tagTitle;
  if (problemWords.includes(tagWords)) return humanize(problem);

  // A title that ends in "s" may be a plural, so it gets no verb.
  if (STATE.test(problem) && !tagTitle.endsWith('s')) return `${tagTitle} is ${problem}`;

  return `${tagTitle} ${problem}`;
}

/** Returns an alarm's configured action or built-in remedy, with commands in quotation marks. */
export function guidanceOf({ alarm, action }: { alarm: string; action: string }): string {
  return withQuotes(action || (systemAlarmOf(alarm)?.remedy ?? ''));
}

/** Replaces the backticks around commands and keys with quotation marks. */
export function withQuotes(text: string): string {
  return text.replace(/`([^`]*)`/g, '“$1”');
}

/** "cryo/cryostat-1/cold_head" is "Cold head" at "cryostat-1". */
export function describeTag(
  path: string,
  site?: Pick<Site, 'devices'>,
): { displayName: string; source: string } {
  const [, source = '', name = path] = path.split('/');
  return { displayName: nameOfTag(source, name, site), source };
}

/**
 * Returns the tag that an alarm belongs to, or an empty string for a device, node or interlock
 * alarm.
 */
export function tagOfAlarm(path: string): string {
  return path.split('/').length === 4 ? path.slice(0, path.lastIndexOf('/')) : '';
}

/** "cold_head too-warm" becomes "Cold head too warm". */
export function humanize(name: string): string {
  const words = name.replace(/[_-]+/g, ' ').trim();
  return words.charAt(0).toUpperCase() + words.slice(1);
}
