// Words the trip of an interlock. The banner, the device and the logbook all use these sentences.
// This module does no I/O.

import { formatMeasured } from '../command/entry';
import { numberOf } from '../data/store';
import type { InterlockStatus } from '../gen/labkeeper/v1/interlock_pb.js';
import type { Site, Tag } from '../gen/labkeeper/v1/site_pb.js';
import type { Value } from '../gen/labkeeper/v1/value_pb.js';
import { humanize, titleOf } from './alarm';
import { formatList } from './list';
import { formatUnit } from './number';

export interface TripText {
  /** What happened to the outputs. */
  title: string;
  /** Why, whether a reset is due, and what the inputs read now. */
  detail: string;
}

/** Returns a tag's value if its quality is good. */
type ValueOf = (tag: string) => Value | undefined;

/** More names would not fit into a banner. */
const NAMES_MAX = 3;

function configOf(tag: string, site: Site | undefined): Tag | undefined {
  const [, device = '', name = ''] = tag.split('/');
  return site?.devices[device]?.tags[name];
}

/** Returns the words for an output that a trip has made safe. */
function whenSafe(config: Tag | undefined): string {
  if (config?.action) return 'called';
  if (!config?.safe) return 'stopped';

  const isOff = config.type === 'bool' && numberOf(config.safe) === 0;
  const hasOwnWords = Object.keys(config.labels).length > 0;
  if (isOff && !hasOwnWords) return 'switched off';
  return `set to ${formatMeasured(config.safe, config)} ${formatUnit(config.unit)}`.trim();
}

/** An output that can be read counts as safe only if it shows its safe value. */
function stateOf(tag: string, status: InterlockStatus, site: Site | undefined, valueOf: ValueOf) {
  const config = configOf(tag, site);
  if (status.stage === 'permit') return 'blocked';

  const value = valueOf(tag);
  if (!config?.safe || !value) {
    if (status.forced.includes(tag)) return whenSafe(config);
    return config?.safe ? 'not confirmed safe' : 'blocked';
  }

  const distance = Math.abs(numberOf(value) - numberOf(config.safe));
  const isSafe =
    distance <= (config.verify?.tolerance ?? 0) || value.kind.value === config.safe.kind.value;
  return isSafe ? whenSafe(config) : 'not safe yet';
}

function listOf(tags: readonly string[], site: Site | undefined): string {
  const titles = tags.slice(0, NAMES_MAX).map((tag) => titleOf(tag, site));
  const more = tags.length - titles.length;
  return formatList(more > 0 ? [...titles, `${more} more`] : titles);
}

/** Joins the outputs of each device and state, such as "Heaters of furnace-1 switched off". */
function headline(states: readonly [string, string][], site: Site | undefined) {
  const groups = new Map<string, string[]>();
  for (const [tag, state] of states) {
    const ending = `of ${tag.split('/')[1]} ${state}`;
    groups.set(ending, [...(groups.get(ending) ?? []), tag]);
  }

  const parts = [...groups].map(([ending, tags]) => `${listOf(tags, site)} ${ending}`);
  return `${parts.join(', ')}.`;
}

/** A description may word the requirement or the fault, so it is only quoted. */
function causeOf(interlock: string, isLatched: boolean, site: Site | undefined): string {
  const name = site?.interlocks[interlock]?.description.replace(/\.$/, '') || humanize(interlock);
  return `The interlock “${name}” ${isLatched ? 'needs a reset' : 'has tripped'}.`;
}

/** Describes a past event, in which a trip has made one output safe. */
export function describeForced(tag: string, interlock: string, site: Site | undefined): string {
  const title = headline([[tag, whenSafe(configOf(tag, site))]], site);
  return `${title} ${causeOf(interlock, false, site)}`;
}

export function describeTrip(
  status: InterlockStatus,
  site: Site | undefined,
  valueOf: ValueOf,
): TripText {
  const describeInput = (tag: string) => {
    const value = valueOf(tag);
    const config = configOf(tag, site);
    if (!value) return `${titleOf(tag, site)} has no good reading.`;
    const text = `${formatMeasured(value, config)} ${formatUnit(config?.unit ?? '')}`;
    return `${titleOf(tag, site)} is ${text.trim()} now.`;
  };

  const states = status.tags.map((tag): [string, string] => [
    tag,
    stateOf(tag, status, site, valueOf),
  ]);
  const cause = causeOf(status.name, status.state === 'latched', site);
  return {
    title: headline(states, site),
    detail: [cause, ...status.inputs.slice(0, NAMES_MAX).map(describeInput)].join(' '),
  };
}
