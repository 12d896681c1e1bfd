// The types of card, their defaults, and the cards that a device suggests. This module does no I/O.

import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { isWritable } from '../../command/entry';
import { humanize, titleOf } from '../../format/alarm';
import { stemFromText, unusedName } from '../../format/name';
import {
  type Card,
  CardSchema,
  type Trace,
  TraceSchema,
} from '../../gen/labkeeper/v1/screen_pb.js';
import type { Site, Tag } from '../../gen/labkeeper/v1/site_pb.js';
import type { IconName } from '../parts/icons';

export const COLUMNS = 4;

interface CardType {
  type: string;
  /** The text of the editor's button, if the type alone is unclear. */
  label?: string;
  icon: IconName;
  width: number;
  hint: string;
}

export const CARD_TYPES: readonly CardType[] = [
  { type: 'value', icon: 'value', width: 1, hint: 'One reading, in large digits' },
  { type: 'trend', icon: 'trend', width: 2, hint: 'A plot of tags over time' },
  {
    type: 'setpoint',
    label: 'Setpoint or valve',
    icon: 'preset',
    width: 1,
    hint: 'Set a value, or operate a valve or switch',
  },
  { type: 'table', icon: 'table', width: 2, hint: 'A list of readings' },
  {
    type: 'drawing',
    icon: 'drawing',
    width: 2,
    hint: 'The apparatus, with live valves, pumps and values',
  },
  { type: 'alarms', icon: 'alarm', width: 2, hint: 'The active alarms' },
  { type: 'preset', icon: 'save', width: 2, hint: 'Compare and restore saved setpoints' },
  { type: 'notes', icon: 'note', width: 2, hint: 'The latest notes of the logbook' },
  { type: 'text', icon: 'text', width: 2, hint: 'Instructions in plain text' },
  { type: 'heading', icon: 'heading', width: COLUMNS, hint: 'The start of a section' },
];

/** The period of a new trend, in seconds. */
const WINDOW_S = 3_600;
/**
 * A screen from a device has at most this many traces and value cards, and twice as many setpoint
 * cards.
 */
const KEY_TAGS_MAX = 4;

export function newCard(
  type: string,
  fields: Omit<MessageInitShape<typeof CardSchema>, '$typeName' | '$unknown'> = {},
): Card {
  const width = CARD_TYPES.find((each) => each.type === type)?.width ?? 1;
  return {
    ...create(CardSchema, { type, width, windowS: type === 'trend' ? WINDOW_S : 0 }),
    ...fields,
  } as Card;
}

export function newTrace(tag: string, config: Tag | undefined): Trace {
  return create(TraceSchema, { tag, log: config?.display?.log === true });
}

export function canPlot(config: Tag | undefined): boolean {
  return config !== undefined && !config.type.startsWith('string') && !config.action;
}

/** Returns the types of card that can show a tag. The first is the default. */
export function typesFor(config: Tag | undefined): string[] {
  return [
    ...(config && isWritable(config) ? ['setpoint'] : []),
    'value',
    ...(canPlot(config) ? ['trend'] : []),
  ];
}

export function cardFor(type: string, tag: string, config: Tag | undefined): Card {
  return newCard(type, type === 'trend' ? { traces: [newTrace(tag, config)] } : { tag });
}

/**
 * Returns the thing that a card needs before it can be saved, such as "a tag". Returns an empty
 * string if the card is complete.
 */
export function missingIn({ type, tag, tags, traces, preset, text, items }: Card): string {
  if (type === 'preset') return preset ? '' : 'a preset';
  if (type === 'text' || type === 'heading') return text.trim() ? '' : 'a text';
  if (items.some((item) => item.symbol === 'value' && !item.tag)) return 'a tag for each value';
  if (items.some((item) => item.symbol === 'link' && !item.screen)) return 'a screen for each link';
  const hasTag = tag !== '' || tags.length + traces.length > 0;
  return hasTag || !['value', 'setpoint', 'table', 'trend'].includes(type) ? '' : 'a tag';
}

/** Returns a card's title, and the device that its tags belong to if there is only one. */
export function headingOf(card: Card, site: Site | undefined): { title: string; source: string } {
  const paths = [card.tag, ...card.tags, ...card.traces.map(({ tag }) => tag)].filter(
    (path) => path !== '',
  );
  const [device = '', ...others] = new Set(paths.map((path) => path.split('/')[1] ?? ''));
  const isNamedAfterTags =
    card.type !== 'alarms' &&
    card.type !== 'notes' &&
    card.type !== 'table' &&
    paths.length > 0 &&
    paths.length < 3;
  const fallback = isNamedAfterTags
    ? [...new Set(paths.map((path) => titleOf(path, site)))].join(', ')
    : card.preset;
  return {
    title: card.title || fallback || (card.type === 'table' ? 'Readings' : humanize(card.type)),
    source: others.length === 0 && !/[*?]/.test(device) ? device : '',
  };
}

/**
 * Returns the cards of a first screen for a device: its main readings, their trend, all its tags,
 * its setpoints and its alarms.
 */
export function cardsOfDevice(name: string, site: Site): Card[] {
  const device = site.devices[name];
  if (!device) return [];
  const path = `${device.segment}/${name}`;
  const tags = Object.entries(device.tags)
    .map(([tag, config]) => ({ tag: `${path}/${tag}`, config }))
    .sort((a, b) => (a.tag < b.tag ? -1 : 1));
  // Readings with alarms come first, and counters last.
  const rank = ({ alarms, type }: Tag) => (alarms.length > 0 ? 0 : type.startsWith('f') ? 1 : 2);
  const readings = tags
    .filter(({ config }) => canPlot(config) && !isWritable(config) && config.type !== 'bool')
    .sort((a, b) => rank(a.config) - rank(b.config))
    .slice(0, KEY_TAGS_MAX);
  const small = [
    ...readings.map(({ tag }) => newCard('value', { tag })),
    ...tags
      .flatMap(({ tag, config }) => (isWritable(config) ? [newCard('setpoint', { tag })] : []))
      .slice(0, 2 * KEY_TAGS_MAX),
  ];
  const plotted = readings.filter(
    ({ config }) => rank(config) < 2 || rank(readings[0]?.config ?? config) === 2,
  );
  const rest = COLUMNS - (small.length % COLUMNS);
  const alarms = newCard('alarms', { tags: [path], width: rest });
  const wide = [
    ...(plotted.length > 0
      ? [newCard('trend', { traces: plotted.map(({ tag, config }) => newTrace(tag, config)) })]
      : []),
    newCard('table', { tags: [`${path}/*`], width: plotted.length > 0 ? 2 : COLUMNS }),
  ];
  // The alarms fill the last row of small cards, if it has room.
  return rest < COLUMNS ? [...small, alarms, ...wide] : [...small, ...wide, alarms];
}

/** Derives the name of a new screen from its title: "Pump-down 2" becomes "pump-down-2". */
export function freeName(title: string, isTaken: (name: string) => boolean): string {
  return unusedName(stemFromText(title, '-') || 'screen', '-', isTaken);
}

/** A longer title takes more than two lines of the navigation. */
const TITLE_LENGTH_MAX = 30;

/** Suggests a screen's title: the first phrase of the device's description, or else its name. */
export function titleOfDevice(name: string, site: Site): string {
  const description = site.devices[name]?.description ?? '';
  const phrase = description.split(/[;:,.](?:\s|$)|\s[(–—-]|\n/, 1)[0]?.trim() ?? '';
  return phrase !== '' && phrase.length <= TITLE_LENGTH_MAX ? phrase : name;
}
