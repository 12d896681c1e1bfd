// The latest value of every tag, in columns. 10,000 tags at 10 Hz are 100,000 numbers a second: typed arrays take them without
// making an object for any.
//
// A tag's id is its position in the last snapshot; a snapshot may give every tag another id. A frame whose generation is not the
// snapshot's belongs to other ids and is ignored, but for those of tags that are followed more closely. It knows nothing of sockets, rows or pixels.

import { create } from '@bufbuild/protobuf';
import { Closer } from './closer';
import type { LiveChanges, LiveFrame, LiveSnapshot } from '../gen/labkeeper/v1/live_pb.js';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';
import { Quality, type Sample, type Value, ValueSchema } from '../gen/labkeeper/v1/value_pb.js';

export class TagStore {
  /** Everything but the value, by id. */
  readings: readonly TagReading[] = [];
  /** Numbers and booleans (0 or 1), by id; NaN where there is a text, or nothing. */
  values = new Float64Array(0);
  /** When the owner received the value: UTC, ms since 1970, by id; 0 if never. */
  times = new Float64Array(0);
  qualities = new Uint8Array(0);
  /** Texts by id, of the tags whose value is one. */
  texts = new Map<number, string>();

  private readonly closer = new Closer();
  private ids = new Map<string, number>();
  private generation: number | undefined;
  /** Parts of a snapshot that is still coming. */
  private coming: TagReading[] = [];
  private dirty: number[] = [];
  private isDirty = new Uint8Array(0);

  /** The tag's id; undefined if the site has no such tag. */
  idOf = (tag: string): number | undefined => this.ids.get(tag);

  /** Whether frames of this generation come as often as any do. */
  isClosest(generation: number): boolean {
    return generation === (this.closer.generation ?? this.generation);
  }

  /** No tag is followed more closely than the others any more. */
  endCloser(): void {
    this.closer.end();
  }

  /** What a tag reads, if that is good. */
  goodValueOf(tag: string): Value | undefined {
    const id = this.ids.get(tag);
    const value = this.values[id ?? -1];
    if (id === undefined || value === undefined || this.qualities[id] !== Quality.GOOD) return undefined;
    const text = this.texts.get(id);
    if (text !== undefined) return create(ValueSchema, { kind: { case: 'text', value: text } });
    if (Number.isNaN(value)) return undefined;
    const isSwitch = this.readings[id]?.type === 'bool';
    return create(ValueSchema, { kind: isSwitch ? { case: 'boolean', value: value !== 0 } : { case: 'number', value } });
  }

  /** Another node sends from here on: its frames count from its first snapshot on. */
  awaitSnapshot(): void {
    this.generation = undefined;
    this.coming = [];
    this.closer.end();
  }

  /**
   * Takes all tags over; says whether their names or order changed. Undefined while parts are still to come: until the last is there, the
   * tags stay as they were. Where there were none, the first part is shown at once.
   */
  loadSnapshot({ generation, tags, first, total, name }: LiveSnapshot): boolean | undefined {
    if (name !== '') {
      this.followCloser(generation, first, tags);
      return undefined;
    }
    // A part that does not follow belongs to a snapshot whose beginning another socket had.
    if (first !== 0 && first !== this.coming.length) return undefined;
    this.coming = first === 0 ? tags : this.coming.concat(tags);
    if (this.coming.length < total) {
      if (first === 0 && this.readings.length === 0) this.load(tags);
      return undefined;
    }
    const whole = this.coming;
    this.coming = [];
    this.generation = generation;
    // What is followed more closely has overtaken the parts.
    return this.load(whole, (id) => this.closer.has(id));
  }

  /** Takes over what changed beside the samples; says whether it belongs to the snapshot at hand. */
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

  /** As `loadSnapshot`, from an answer over HTTP; frames stay ignored until a snapshot comes. What `isNewer` here keeps its value. */
  load(tags: readonly TagReading[], isNewer = (_id: number) => false): boolean {
    const before = { ids: this.ids, values: this.values, times: this.times, qualities: this.qualities, texts: this.texts };
    const same = tags.length === this.readings.length && tags.every((tag, id) => tag.tag === this.readings[id]?.tag);
    this.readings = tags;
    this.values = new Float64Array(tags.length).fill(NaN);
    this.times = new Float64Array(tags.length);
    this.qualities = new Uint8Array(tags.length);
    this.texts = new Map();
    this.isDirty = new Uint8Array(tags.length);
    this.dirty = [];
    if (!same) {
      this.ids = new Map(tags.map((tag, id) => [tag.tag, id]));
      this.closer.findPlaces(this.idOf);
    }
    tags.forEach((reading, id) => {
      this.put(id, reading.sample);
      const old = before.ids.get(reading.tag);
      if (old === undefined || !(this.isUnread(id) || isNewer(id)) || !before.times[old]) return;
      // A new leader may not have heard the owner yet. The last value, with its age, says more than nothing.
      this.values[id] = before.values[old] ?? NaN;
      this.times[id] = before.times[old] ?? 0;
      this.qualities[id] = before.qualities[old] ?? 0;
      const text = before.texts.get(old);
      if (text !== undefined) this.texts.set(id, text);
    });
    return !same;
  }

  /** Takes new samples over; says whether they belong to the snapshot at hand. */
  applyFrame({ generation, baseUnixMs, ids, values, dtMs, qualities, texts }: LiveFrame): boolean {
    const isCloser = generation === this.closer.generation;
    if (!isCloser && generation !== this.generation) return false;
    const base = Number(baseUnixMs);
    for (let i = 0; i < ids.length; i++) {
      const id = (isCloser ? this.closer.placeOf(ids[i] ?? Infinity) : ids[i]) ?? Infinity;
      // What is said seldom of a tag that is followed more closely is older than what is known of it.
      if (id >= this.values.length || (!isCloser && this.closer.has(id))) continue;
      this.values[id] = values[i] ?? NaN;
      this.times[id] = base + (dtMs[i] ?? 0);
      this.qualities[id] = qualities[i] ?? Quality.UNSPECIFIED;
      const text = texts[ids[i] ?? Infinity];
      if (text !== undefined) this.texts.set(id, text);
      this.markDirty(id);
    }
    return true;
  }

  /** The ids that changed since the last call: at most one entry for each tag, however long nobody asks. */
  takeDirty(): readonly number[] {
    const taken = this.dirty;
    for (const id of taken) this.isDirty[id] = 0;
    this.dirty = [];
    return taken;
  }

  private followCloser(generation: number, first: number, tags: readonly TagReading[]): void {
    const names = tags.map(({ tag }) => tag);
    this.closer.take(generation, first, names, this.idOf);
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
    this.qualities[id] = sample.quality;
    this.values[id] = numberOf(sample.value);
    if (sample.value?.kind.case === 'text') this.texts.set(id, sample.value.kind.value);
  }
}

/** A value as a number; NaN for a text or nothing. Integers beyond 2^53 lose their last digits, as they do in frames. */
export function numberOf(value: Value | undefined): number {
  const kind = value?.kind;
  return kind === undefined || kind.case === undefined || kind.case === 'text' ? NaN : Number(kind.value);
}
