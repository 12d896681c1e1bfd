// Probes a device repeatedly, and keeps the tags that the user picks from its values.

import { describeError } from '../../api/client';
import type { SiteEditApi } from '../../api/site-edit';
import { withMinusSigns } from '../../format/number';
import type { ExploreDeviceResponse, SuggestedTag } from '../../gen/labkeeper/v1/site_edit_pb.js';
import type { Timer } from '../../state/query.svelte';
import { freeName, type Table } from './schema';

/** The pause between two probes, in ms. */
const EVERY_MS = 1_000;
/**
 * The keys of a suggestion that concern writing. A picked tag is read-only until the user changes
 * that.
 */
const WRITE_KEYS = ['access', 'action', 'limits', 'verify', 'stop', 'done', 'x'];

/** One register, query, topic or variable. */
export interface Source {
  name: string;
  /** The ways to read it. */
  readings: SuggestedTag[];
  /**
   * The table of the chosen way, as JSON. It is empty until the user has chosen how a register is
   * encoded.
   */
  chosen: string;
  /** Whether the last probe has returned it. */
  isFresh: boolean;
  /** Set if the user has picked it. */
  pick?: { name: string; keys: Table } | undefined;
}

const keysOf = (json: string) => JSON.parse(json || '{}') as Table;

/** Returns the table of a tag: the keys that the probe suggests, and those that the user has set. */
export function tableOf({ pick, chosen }: Source): Table {
  const suggested = Object.entries(keysOf(chosen)).filter(([key]) => !WRITE_KEYS.includes(key));
  return { ...Object.fromEntries(suggested), ...pick?.keys };
}

/** Describes a way to read a source, such as "f32, words swapped". */
export function describeReading({ json }: SuggestedTag): string {
  const keys = keysOf(json);
  const swapped = [keys['word_order'] && 'words', keys['byte_order'] && 'bytes']
    .filter(Boolean)
    .join(' and ');
  return `${keys['type']}${swapped && `, ${swapped} swapped`}`;
}

/** Shows seven digits, which is all that an `f32` has. */
export function formatReading({ value, problem, json }: SuggestedTag, scale = 1): string {
  const keys = JSON.parse(json) as Table;
  const number = Number(value) * scale;
  if (value === '' || Number.isNaN(number) || String(keys['type']).startsWith('string'))
    return value || (problem && 'no value');
  if (Number.isInteger(number) && Math.abs(number) < 1e10) return withMinusSigns(String(number));
  const needsExponent = Math.abs(number) < 1e-3 || Math.abs(number) >= 1e7;
  return withMinusSigns(
    needsExponent ? number.toExponential(3) : String(Number(number.toPrecision(7))),
  );
}

/**
 * Returns the reading that is chosen at first. A register has none, because a wrong encoding also
 * gives a value with good quality.
 */
function preselected([first, second]: readonly SuggestedTag[]): string {
  return !first || (second && 'register' in keysOf(first.json)) ? '' : first.json;
}

/**
 * Returns the readings by which a user can recognize a register: the floats of an everyday size,
 * and the plain number.
 */
export function likelyReadings({ readings }: Source): SuggestedTag[] {
  const isEveryday = (number: number) => Math.abs(number) >= 1e-3 && Math.abs(number) < 1e6;
  return [
    ...readings.filter(
      ({ json, value }) => keysOf(json)['type'] === 'f32' && isEveryday(Number(value)),
    ),
    ...readings.slice(0, 1),
  ];
}

export class Probe {
  sources = $state<Source[]>([]);
  response = $state.raw<ExploreDeviceResponse>();
  error = $state('');
  /** Whether a request is under way or will be repeated. */
  isRunning = $state(false);
  private generation = 0;

  constructor(
    private readonly api: Pick<SiteEditApi, 'explore'>,
    private readonly timer: Pick<Timer, 'after'>,
  ) {}

  /** The tables of the picked tags, by name. */
  get picked(): [string, Table][] {
    return this.sources.flatMap((source) =>
      source.pick ? [[source.pick.name, tableOf(source)]] : [],
    );
  }

  toggle(source: Source, takenNames: readonly string[]): void {
    const name = freeName(source.name, [...takenNames, ...this.picked.map(([name]) => name)]);
    const { unit, scale } = keysOf(source.chosen);
    source.pick = source.pick ? undefined : { name, keys: { unit, scale } };
  }

  /** Sets how a source is read. That also picks it, because the user evidently wants its value. */
  choose(source: Source, json: string, takenNames: readonly string[]): void {
    source.chosen = json;
    if (!source.pick) this.toggle(source, takenNames);
  }

  /**
   * Probes once, and goes on if the query cannot change the device. It ends at the first failure.
   * Several queries are sent in turn.
   */
  async start(device: Table, ...queries: string[]): Promise<void> {
    this.stop();
    const { generation } = this;
    [this.sources, this.error, this.isRunning] = [
      this.sources.filter(({ pick }) => pick),
      '',
      true,
    ];
    this.response = undefined;
    try {
      for (;;) {
        const [first = '', ...others] = queries;
        const response = await this.api.explore(JSON.stringify(device), first);
        for (const query of others) {
          if (generation !== this.generation) return;
          const { tags, notes } = await this.api.explore(JSON.stringify(device), query);
          // Where two ranges overlap, each may have read a register in other ways.
          const known = new Set(response.tags.map(({ json }) => json));
          response.tags.push(...tags.filter(({ json }) => !known.has(json)));
          response.notes.push(...notes);
        }
        if (generation !== this.generation) return;
        this.receive(response);
        this.isRunning = response.repeatable;
        if (!this.isRunning) return;
        await new Promise<void>((resolve) => this.timer.after(EVERY_MS, resolve));
        if (generation !== this.generation) return;
      }
    } catch (failure) {
      if (generation !== this.generation) return;
      this.stop();
      this.error = describeError(failure).message;
    }
  }

  stop = (): void => {
    this.generation += 1;
    this.isRunning = false;
    for (const source of this.sources) source.isFresh = false;
  };

  private receive(response: ExploreDeviceResponse): void {
    this.response = response;
    const received = new Map<string, SuggestedTag[]>();
    for (const tag of response.tags)
      received.set(tag.source, [...(received.get(tag.source) ?? []), tag]);
    for (const source of this.sources) {
      source.readings = received.get(source.name) ?? source.readings;
      source.isFresh = received.delete(source.name);
    }
    for (const [name, readings] of received)
      this.sources.push({ name, readings, chosen: preselected(readings), isFresh: true });
  }
}
