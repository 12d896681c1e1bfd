// Decides which state a symbol shows for a reading. This module does no I/O.

import type { TagFormat } from '../../../format/number';
import type { DrawingItem } from '../../../gen/labkeeper/v1/screen_pb.js';

/** Only `on` is drawn filled. */
export type SymbolState = 'on' | 'off' | 'moving' | 'fault' | 'unknown';

type Words = readonly (readonly [SymbolState, RegExp])[];

const SWITCH_WORDS: Words = [
  ['on', /^on$/],
  ['off', /^off$/],
];
const FAULT_WORDS: Words = [['fault', /^(fault|error|failed|tripped)$/]];
const MACHINE_WORDS: Words = [
  ...SWITCH_WORDS,
  ...FAULT_WORDS,
  ['on', /^(running|enabled)$/],
  ['off', /^(stopped|disabled|idle)$/],
  ['moving', /^(starting|stopping)$/],
];
/** These include every word that an item's `states` can have. */
const VALVE_WORDS: Words = [
  ...SWITCH_WORDS,
  ...FAULT_WORDS,
  ['on', /^(open|opened)$/],
  ['off', /^(closed?|shut)$/],
  ['moving', /^(moving|opening|closing)$/],
];
/**
 * The labels that each symbol understands. A lamp for "fault" or "closed" is meant to light up, so
 * it ignores those words.
 */
const WORDS = new Map<string, Words>([
  ['valve', VALVE_WORDS],
  ['pump', MACHINE_WORDS],
  ['heater', MACHINE_WORDS],
  ['lamp', SWITCH_WORDS],
  ['pipe', [...VALVE_WORDS, ...MACHINE_WORDS]],
]);
/**
 * The name of a contact that is true while its valve is closed. "shut" is too ambiguous: it also
 * abbreviates a shutter.
 */
const CLOSED_CONTACT = /(?<!normally|not)[/_-]closed$/;

const normalized = (text: string) => text.trim().toLowerCase();
const meaningOf = (text: string | undefined, words: Words) =>
  words.find(([, pattern]) => pattern.test(normalized(text ?? '')))?.[0];
const onIf = (isOn: boolean): SymbolState => (isOn ? 'on' : 'off');

export const hasState = (symbol: string): boolean => WORDS.has(symbol);

/** Returns the keys of `states` that match a value, in their order of precedence. */
export function keysOf(value: number | string, tag: TagFormat | undefined): string[] {
  if (typeof value === 'string') return [normalized(value)];
  const keys = [tag?.type === 'bool' && String(value !== 0), String(value), tag?.labels?.[value]];
  return keys.flatMap((key) => (key ? normalized(key) : []));
}

/** Returns the state for a value, which is a text or a number. A bool is 0 or 1. */
export function stateOf(
  item: DrawingItem,
  value: number | string,
  tag: TagFormat | undefined,
): SymbolState {
  if (Number.isNaN(value)) return 'unknown';
  if (item.onAbove !== undefined)
    return typeof value === 'number' ? onIf(value > item.onAbove) : 'unknown';
  if (Object.keys(item.states).length === 0) return defaultState(item, value, tag);
  const key = keysOf(value, tag).find((each) => Object.hasOwn(item.states, each));
  return key === undefined ? 'unknown' : (meaningOf(item.states[key], VALVE_WORDS) ?? 'unknown');
}

function defaultState(
  { symbol, tag }: DrawingItem,
  value: number | string,
  { type, labels = {} }: TagFormat = {},
): SymbolState {
  const words = WORDS.get(symbol) ?? [];
  if (typeof value === 'string') return meaningOf(value, words) ?? 'unknown';
  // The labels "on" and "off" describe the contact, not its valve.
  const contact =
    Object.keys(labels).length === 0
      ? (['off', 'on'] as const)[value]
      : meaningOf(labels[value], SWITCH_WORDS);
  if (contact && ['valve', 'pipe'].includes(symbol) && CLOSED_CONTACT.test(tag))
    return onIf(contact === 'off');
  const labelled = meaningOf(labels[value], words);
  if (labelled) return labelled;
  const opposite = type === 'bool' && meaningOf(labels[1 - value], words);
  if (opposite === 'on' || opposite === 'off') return onIf(opposite === 'off');
  if (symbol === 'valve' && Object.keys(labels).length > 0) return 'unknown';
  // A closed valve's flow or position can read slightly below zero.
  return onIf(symbol === 'valve' ? value > 0 : value !== 0);
}
