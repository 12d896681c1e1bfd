// Stores the latest value of every tag in columns. 10,000 tags at 10 Hz are 100,000 numbers a
// second, and typed arrays hold them without allocating objects.
//
// A tag's id is its position in the last snapshot, so a snapshot can change every id. A frame from
// another generation uses other ids and is ignored, unless it belongs to the fast subscription.

import { create } from '@bufbuild/protobuf';
import { FastTags } from './fast-tags';
import { Spread } from './spread';
import type { LiveChanges, LiveFrame, LiveSnapshot } from '../gen/labkeeper/v1/live_pb.js';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';
import { Quality, type Sample, type Value, ValueSchema } from '../gen/labkeeper/v1/value_pb.js';

export class TagStore {
  /** Tag metadata, by id. */
  readings: readonly TagReading[] = [];
  /** Numbers and booleans (0 or 1), by id. NaN for a text or a missing value. */
  values = new Float64Array(0);
  /** When the owner received the value: UTC, ms since 1970, by id; 0 if never. */
  times = new Float64Array(0);
  qualities = new Uint8Array(0);
  /** The values of text tags, by id. */
  texts = new Map<number, string>();
  /** The variation of the numbers that have changed, by id. */
  spreads: (Spread | undefined)[] = [];

  private readonly fast = new FastTags();
  private ids = new Map<string, number>();
  private generation: number | undefined;
  /** The parts received so far of an incomplete snapshot. */
  private pending: TagReading[] = [];
  private dirty: number[] = [];
  private isDirty = new Uint8Array(0);

  /** Returns the tag's id, or undefined if there is no such tag. */
  idOf = (tag: string): number | undefined => this.ids.get(tag);

  /** Checks whether frames of this generation belong to the fastest subscription. */
  isFastest(generation: number): boolean {
    return generation === (this.fast.generation ?? this.generation);
  }

  /** Ends the fast subscription. */
  clearFast(): void {
    this.fast.clear();
  }

  /** Returns a tag's value if its quality is good. */
  goodValueOf(tag: string): Value | undefined {
    const id = this.ids.get(tag);
    const value = this.values[id ?? -1];
    if (id === undefined || value === undefined || this.qualities[id] !== Quality.GOOD)
      return undefined;
    const text = this.texts.get(id);
    if (text !== undefined) return create(ValueSchema, { kind: { case: 'text', value: text } });
    if (Number.isNaN(value)) return undefined;
    const isSwitch = this.readings[id]?.type === 'bool';
    return create(ValueSchema, {
      kind: isSwitch ? { case: 'boolean', value: value !== 0 } : { case: 'number', value },
    });
  }

  /** Ignores frames until the next snapshot. Call when another node starts sending. */
  awaitSnapshot(): void {
    this.generation = undefined;
    this.pending = [];
    this.fast.clear();
  }

  /**
   * Loads a snapshot, and returns whether the tags' names or order changed. Returns undefined while
   * parts are missing. The old tags stay until the last part arrives, but an empty store shows the
   * first part at once.
   */
  loadSnapshot({ generation, tags, first, total, name }: LiveSnapshot): boolean | undefined {
    if (name !== '') {
      this.loadFast(generation, first, tags);
      return undefined;
    }
    // An out-of-sequence part belongs to a snapshot that started on another socket.
    if (first !== 0 && first !== this.pending.length) return undefined;
    this.pending = first === 0 ? tags : this.pending.concat(tags);
    if (this.pending.length < total) {
      if (first === 0 && this.readings.length === 0) this.load(tags);
      return undefined;
    }
    const complete = this.pending;
    this.pending = [];
    this.generation = generation;
    // The fast tags already have newer values than the snapshot.
    return this.load(complete, (id) => this.fast.has(id));
  }

  /** Applies metadata changes. Returns whether they belong to the current snapshot. */
  applyChanges({ generation, ids, tags }: LiveChanges): boolean {
    if (generation !== this.generation) return false;
    const readings = [...this.readings];
    ids.forEach((id, at) => {
      const tag = tags[at];
      if (tag && id < readings.length) readings[id] = tag;
    });
    this.readings = readings;
    return true;
  }

  /**
   * Loads tags, also from an HTTP response. Frames stay ignored until a snapshot arrives. Tags for
   * which `isNewer` holds keep their value.
   */
  load(tags: readonly TagReading[], isNewer = (_id: number) => false): boolean {
    const before = {
      ids: this.ids,
      values: this.values,
      times: this.times,
      qualities: this.qualities,
      texts: this.texts,
    };
    const same =
      tags.length === this.readings.length &&
      tags.every((tag, id) => tag.tag === this.readings[id]?.tag);
    this.readings = tags;
    this.values = new Float64Array(tags.length).fill(NaN);
    this.times = new Float64Array(tags.length);
    this.qualities = new Uint8Array(tags.length);
    this.texts = new Map();
    this.isDirty = new Uint8Array(tags.length);
    this.dirty = [];
    if (!same) {
      this.spreads = tags.map(() => undefined);
      this.ids = new Map(tags.map((tag, id) => [tag.tag, id]));
      this.fast.reindex(this.idOf);
    }
    tags.forEach((reading, id) => {
      this.put(id, reading.sample);
      const old = before.ids.get(reading.tag);
      if (old === undefined || !(this.isUnread(id) || isNewer(id)) || !before.times[old]) return;
      // A new leader may have no data from the owner yet. The last value with its age is more
      // useful than none.
      this.values[id] = before.values[old] ?? NaN;
      this.times[id] = before.times[old] ?? 0;
      this.qualities[id] = before.qualities[old] ?? 0;
      const text = before.texts.get(old);
      if (text !== undefined) this.texts.set(id, text);
    });
    return !same;
  }

  /** Applies a frame of samples. Returns whether it belongs to the current snapshot. */
  applyFrame({ generation, baseUnixMs, ids, values, dtMs, qualities, texts }: LiveFrame): boolean {
    const isFast = generation === this.fast.generation;
    if (!isFast && generation !== this.generation) return false;
    const base = Number(baseUnixMs);
    for (let i = 0; i < ids.length; i++) {
      const id = (isFast ? this.fast.indexOf(ids[i] ?? Infinity) : ids[i]) ?? Infinity;
      // For a fast tag, a sample from the slow subscription is older than the stored one.
      if (id >= this.values.length || (!isFast && this.fast.has(id))) continue;
      const from = this.values[id] ?? NaN;
      const to = values[i] ?? NaN;
      if (from !== to && Number.isFinite(to - from))
        (this.spreads[id] ??= new Spread()).record(from, to, base);
      this.values[id] = to;
      this.times[id] = base + (dtMs[i] ?? 0);
      this.qualities[id] = qualities[i] ?? Quality.UNSPECIFIED;
      const text = texts[ids[i] ?? Infinity];
      if (text !== undefined) this.texts.set(id, text);
      this.markDirty(id);
    }
    return true;
  }

  /** Returns the ids that changed since the last call, each at most once. */
  takeDirty(): readonly number[] {
    const taken = this.dirty;
    for (const id of taken) this.isDirty[id] = 0;
    this.dirty = [];
    return taken;
  }

  private loadFast(generation: number, first: number, tags: readonly TagReading[]): void {
    const names = tags.map(({ tag }) => tag);
    this.fast.load(generation, first, names, this.idOf);
    for (const { tag, sample } of tags) {
      const id = this.ids.get(tag);
      if (id === undefined) continue;
      this.put(id, sample);
      this.markDirty(id);
    }
  }

  private markDirty(id: number): void {
    if (this.isDirty[id]) return;
    this.isDirty[id] = 1;
    this.dirty.push(id);
  }

  private isUnread(id: number): boolean {
    return !this.times[id] || this.qualities[id] === Quality.BAD_NOT_YET_READ;
  }

  private put(id: number, sample: Sample | undefined): void {
    if (!sample) return;
    this.times[id] = Number(sample.timeUnixNs / 1_000_000n);
    this.qualities[id] = sample.refinedQuality || sample.quality;
    this.values[id] = numberOf(sample.value);
    if (sample.value?.kind.case === 'text') this.texts.set(id, sample.value.kind.value);
  }
}

/**
 * Converts a value to a number, or NaN for a text or a missing value. Integers beyond 2^53 lose
 * precision, as they do in frames.
 */
export function numberOf(value: Value | undefined): number {
  const kind = value?.kind;
  return kind === undefined || kind.case === undefined || kind.case === 'text'
    ? NaN
    : Number(kind.value);
}
