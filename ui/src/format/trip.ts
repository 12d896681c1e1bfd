// Words the trip of an interlock. The banner, the device and the logbook all use these sentences.
// This module does no I/O.

import { formatMeasured } from '../command/entry';
import { numberOf } from '../data/store';
import type { InterlockStatus } from '../gen/labkeeper/v1/interlock_pb.js';
import { Access, type Site, type Tag } from '../gen/labkeeper/v1/site_pb.js';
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

/** Returns a tag's value if it is good and fresh. */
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

/** Returns the readable tags that show where an output is. A supply's own tag is only its target. */
export function witnessesOf(tag: string, site: Site | undefined): string[] {
  const config = configOf(tag, site);
  if (!config?.safe) return [];

  const device = tag.slice(0, tag.lastIndexOf('/'));
  const others = [config.position, config.verify?.readback].filter(Boolean);
  const own = config.access === Access.WRITE ? [] : [tag];
  return [...new Set([...others.map((name) => `${device}/${name}`), ...own])];
}

function isSafeValue(value: Value, { safe, verify }: Tag): boolean {
  if (value.kind.value === safe?.kind.value) return true;

  const relative = Math.abs(numberOf(safe)) * (verify?.relative ?? 0);
  return Math.abs(numberOf(value) - numberOf(safe)) <= Math.max(verify?.tolerance ?? 0, relative);
}

/** Returns a tag that shows that an output has not reached its safe value. */
function unsafeWitnessOf(tag: string, site: Site | undefined, valueOf: ValueOf) {
  const config = configOf(tag, site);
  return witnessesOf(tag, site).find((witness) => {
    const value = valueOf(witness);
    return config && value && !isSafeValue(value, config);
  });
}

/** An output counts as safe only if all that can be read of it has its safe value. */
function stateOf(tag: string, status: InterlockStatus, site: Site | undefined, valueOf: ValueOf) {
  if (status.defeat) return 'not protected';
  if (status.stage === 'permit') return 'blocked';

  const config = configOf(tag, site);
  const witnesses = witnessesOf(tag, site);
  if (witnesses.length === 0) {
    if (status.forced.includes(tag)) return whenSafe(config);
    return config?.safe ? 'not confirmed safe' : 'blocked';
  }

  if (unsafeWitnessOf(tag, site, valueOf)) return 'not safe yet';
  return witnesses.every(valueOf) ? whenSafe(config) : 'not confirmed safe';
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

/**
 * Describes a past event, in which a trip has made one output safe. `value` is the recorded safe
 * value, because the configured one may have changed. It is empty for an action or a stop.
 */
export function describeForced(
  tag: string,
  value: string,
  interlock: string,
  site: Site | undefined,
): string {
  const config = configOf(tag, site);
  const label = config?.labels[value];

  let state = `set to ${label ?? value}`;
  if (value === '') state = config?.action ? 'called' : 'stopped';
  if (value === 'false' && !label) state = 'switched off';
  return `${headline([[tag, state]], site)} ${causeOf(interlock, false, site)}`;
}

export function describeTrip(
  status: InterlockStatus,
  site: Site | undefined,
  valueOf: ValueOf,
): TripText {
  const describeReading = (tag: string) => {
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
  const unsafe = status.tags.flatMap((tag) => unsafeWitnessOf(tag, site, valueOf) ?? []);
  const readings = [...status.inputs.slice(0, NAMES_MAX), ...unsafe.slice(0, NAMES_MAX)];
  const defeat = status.defeat ? [`${status.defeat.by} has defeated it.`] : [];
  return {
    title: headline(states, site),
    detail: [cause, ...defeat, ...readings.map(describeReading)].join(' '),
  };
}
