// The tags that the page has: those that mounted views want, their latest values, and signals for those that are on the screen.

import { TagStore } from '../data/store';
import { closerOf, EVERYTHING, sumOf } from '../data/wanted';
import type { LiveResponse, LiveSnapshot } from '../gen/labkeeper/v1/live_pb.js';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';
import type { Part } from './part';
import { RowSignals } from './rows.svelte';

export class Tags implements Part {
  readonly store = new TagStore();
  readonly rows = new RowSignals();
  /** Grows with each snapshot: names, owners or setpoints may have changed. */
  snapshots = $state.raw(0);

  /** Whether the tags at hand are those that are wanted: before that, an empty table means nothing. */
  loaded = $state.raw(false);
  /** What is subscribed: the sum of what all views want. */
  wanted = sumOf([]);

  private readonly wishes = new Set<readonly string[]>();
  /** What is followed more closely than the rest, and what that should have been when it was last painted. */
  private closer: readonly string[] = [];
  private seen = '';

  constructor(private readonly subscribe: (selectors: readonly string[], closer: readonly string[]) => void) {
    subscribe(this.wanted, this.closer);
  }

  /** Says that a view shows these tags, as globs over segment/device/tag, until the returned function is called. */
  want(selectors: readonly string[] = EVERYTHING): () => void {
    const wish = [...selectors];
    this.wishes.add(wish);
    this.sumUp();
    return () => {
      this.wishes.delete(wish);
      this.sumUp();
    };
  }

  /** Everything but the value; undefined if there is no such tag. */
  readingOf(tag: string): TagReading | undefined {
    return this.store.readings[this.store.idOf(tag) ?? -1];
  }

  /** Asks for the sum, once for all that changes together: a page that goes and the one that comes. */
  private sumUp(): void {
    queueMicrotask(() => {
      const wanted = sumOf(this.wishes);
      if (wanted.join() === this.wanted.join()) return;
      this.wanted = wanted;
      this.loaded = false;
      this.closer = [];
      this.store.endCloser();
      this.subscribe(wanted, this.closer);
    });
  }

  begin(): void {
    this.store.awaitSnapshot();
  }

  hear({ kind }: LiveResponse): void {
    if (kind.case === 'snapshot') this.hearSnapshot(kind.value);
    else if (kind.case === 'changes' && this.store.applyChanges(kind.value)) this.onTags();
    else if (kind.case === 'frame') this.store.applyFrame(kind.value);
  }

  private hearSnapshot(snapshot: LiveSnapshot): void {
    const before = this.store.readings;
    if (this.store.loadSnapshot(snapshot) !== undefined) this.onTags();
    else if (this.store.readings !== before) this.snapshots += 1;
  }

  /** Takes what a node that does not lead says of the tags. */
  load(tags: readonly TagReading[]): void {
    this.store.load(tags);
    this.onTags();
  }

  private onTags(): void {
    this.snapshots += 1;
    this.loaded = true;
  }

  /** Shows the values that are new since the last call. */
  paint(): void {
    this.rows.touch(this.store.takeDirty());
    // Also while the rest is on its way, which takes a thin link many seconds.
    if (this.wanted === EVERYTHING && this.store.readings.length > 0) this.lookCloser();
  }

  /** Of everything, what is looked at is followed more closely, once it has stood still from one frame to the next. */
  private lookCloser(): void {
    const onScreen = this.rows.watchedIds().flatMap((id) => this.store.readings[id]?.tag ?? []);
    const closer = closerOf(this.wishes, onScreen);
    const [seen, before] = [closer.join(), this.seen];
    this.seen = seen;
    if (seen !== before || seen === this.closer.join()) return;
    this.closer = closer;
    if (closer.length === 0) this.store.endCloser();
    this.subscribe(this.wanted, closer);
  }
}
