// Parses the filter of the tag table. A filter is a list of words separated by spaces, and a tag
// must match all of them:
//
//   temp              its name, title or description, or its device's description contains "temp" (any case)
//   cryo/*/outlet_?   its name matches the glob: * is any run of characters, ? is one
//   segment:cryo      its name starts with cryo
//   group:cooling     its device is in that group of the site file
//   name:*temp*       its own name, without its device, matches
//   owner:n1          the name of its segment's owner starts with n1
//   quality:bad       bad, uncertain, good, or stale
//   alarm:unack       it has an unacknowledged alarm; `alarm:` alone matches any alarm

import type { AlarmStatus } from '../gen/labkeeper/v1/alarm_pb.js';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';
import type { Trust } from '../format/quality';

/** Facts about a tag that are not in its reading. */
export interface TagContext {
  trust: () => Trust;
  /** Its most urgent alarm. */
  alarm: () => Pick<AlarmStatus, 'acknowledged'> | undefined;
  /** The description of its device. */
  device: () => string;
  /** Whether its device is in a group. */
  isInGroup?: (group: string) => boolean;
}

/** A predicate on a tag. */
export type Test = (
  reading: Pick<TagReading, 'tag' | 'description' | 'owner' | 'display'>,
  context: TagContext,
) => boolean;

/** A parsed filter. */
export interface Filter {
  test: Test;
  /**
   * Whether the result depends on live values, and so can change while the list of tags does not.
   */
  followsValues: boolean;
}

export function parseFilter(text: string): Filter {
  const words = text
    .toLowerCase()
    .split(/\s+/)
    .filter((word) => word !== '');
  const tests = words.map(parseWord);
  return {
    test: (reading, context) => tests.every((test) => test(reading, context)),
    followsValues: words.some((word) => word.startsWith('quality:')),
  };
}

function parseWord(word: string): Test {
  const [, key, operand = ''] = /^(segment|group|name|owner|quality|alarm):(.*)$/.exec(word) ?? [];

  if (key === 'segment') return ({ tag }) => tag.toLowerCase().startsWith(operand);
  if (key === 'group') return (_, { isInGroup }) => isInGroup?.(operand) === true;
  if (key === 'owner') return ({ owner }) => owner.toLowerCase().startsWith(operand);
  if (key === 'quality') return (_, { trust }) => trust().startsWith(operand);
  if (key === 'alarm')
    return (_, { alarm }) =>
      operand.startsWith('unack') ? alarm()?.acknowledged === false : alarm() !== undefined;

  const matches = matcher(key === 'name' ? operand : word);
  if (key === 'name') return ({ tag }) => matches(tag.slice(tag.lastIndexOf('/') + 1));
  if (isGlob(word)) return ({ tag }) => matches(tag);
  return ({ tag, description, display }, { device }) =>
    matches(tag) || matches(display?.title ?? '') || matches(description) || matches(device());
}

function isGlob(word: string): boolean {
  return /[*?]/.test(word);
}

/** Returns a predicate that matches a glob, or a substring if the word has no wildcards. */
function matcher(word: string): (text: string) => boolean {
  const glob = isGlob(word) ? globOf(word) : undefined;
  return (text) => (glob ? glob.test(text.toLowerCase()) : text.toLowerCase().includes(word));
}

function globOf(word: string): RegExp {
  const pattern = word
    .replace(/[.+^${}()|[\]\\]/g, '\\$&')
    .replace(/\*+/g, '.*')
    .replace(/\?/g, '.');
  return new RegExp(`^${pattern}$`);
}
