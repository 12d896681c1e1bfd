// The tags that mounted views subscribe to, their latest values, and signals for the rows on
// screen.

import { TagStore } from '../data/store';
import { fastSelectors, EVERYTHING, mergeSelectors } from '../data/subscription';
import type { LiveResponse, LiveSnapshot } from '../gen/labkeeper/v1/live_pb.js';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';
import type { StatePart } from './part';
import { RowSignals } from './rows.svelte';

/**
 * With more values than this on a page of selected tags, they are shown at the clock's tick. Each
 * update lays out the whole page.
 */
const FRAME_VALUES_MAX = 24;

export class Tags implements StatePart {
  readonly store = new TagStore();
  readonly rows = new RowSignals();
  /** Increases with each snapshot, which may change names, owners or setpoints. */
  snapshots = $state.raw(0);

  /**
   * Whether the store matches the subscription. Until then, an empty table does not mean that there
   * are no tags.
   */
  loaded = $state.raw(false);
  /** The subscription: the union of the selectors of all views. */
  subscribed = mergeSelectors([]);

  private readonly requests = new Set<readonly string[]>();
  /** The tags subscribed at the fast rate, and the candidates for that at the last paint. */
  private fast: readonly string[] = [];
  private seen = '';

  constructor(
    private readonly onchange: (selectors: readonly string[], fast: readonly string[]) => void,
  ) {
    onchange(this.subscribed, this.fast);
  }

  /** Subscribes a view to globs over segment/device/tag, until the returned function is called. */
  subscribe(selectors: readonly string[] = EVERYTHING): () => void {
    const request = [...selectors];
    this.requests.add(request);
    this.resubscribe();
    return () => {
      this.requests.delete(request);
      this.resubscribe();
    };
  }

  /** Returns a tag's metadata without its value, or undefined if there is no such tag. */
  readingOf(tag: string): TagReading | undefined {
    return this.store.readings[this.store.idOf(tag) ?? -1];
  }

  /**
   * Updates the subscription in a microtask, so that leaving one page and entering another causes a
   * single update.
   */
  private resubscribe(): void {
    queueMicrotask(() => {
      const subscribed = mergeSelectors(this.requests);
      if (subscribed.join() === this.subscribed.join()) return;
      this.subscribed = subscribed;
      this.loaded = false;
      this.fast = [];
      this.store.clearFast();
      this.onchange(subscribed, this.fast);
    });
  }

  onStreamStart(): void {
    this.store.awaitSnapshot();
  }

  handle({ kind }: LiveResponse): void {
    if (kind.case === 'snapshot') this.handleSnapshot(kind.value);
    else if (kind.case === 'changes' && this.store.applyChanges(kind.value)) this.onTags();
    else if (kind.case === 'frame') this.store.applyFrame(kind.value);
  }

  private handleSnapshot(snapshot: LiveSnapshot): void {
    const before = this.store.readings;
    if (this.store.loadSnapshot(snapshot) !== undefined) this.onTags();
    else if (this.store.readings !== before) this.snapshots += 1;
  }

  /** Loads tags that were fetched from a follower. */
  load(tags: readonly TagReading[]): void {
    this.store.load(tags);
    this.onTags();
  }

  private onTags(): void {
    this.snapshots += 1;
    this.loaded = true;
  }

  /** Shows the values that `paint` has left out. */
  tick(): void {
    if (this.isCrowded()) this.rows.touch(this.store.takeDirty());
  }

  private isCrowded(): boolean {
    return this.subscribed !== EVERYTHING && this.rows.watchedIds().length > FRAME_VALUES_MAX;
  }

  /** Shows the values that have changed since the last call. */
  paint(): void {
    if (!this.isCrowded()) this.rows.touch(this.store.takeDirty());
    // This also runs while the snapshot is still loading, which takes many seconds on a slow link.
    if (this.subscribed === EVERYTHING && this.store.readings.length > 0) this.updateFastTags();
  }

  /**
   * When all tags are subscribed, requests the fast rate for those on screen, once they are the
   * same for two frames.
   */
  private updateFastTags(): void {
    const onScreen = this.rows.watchedIds().flatMap((id) => this.store.readings[id]?.tag ?? []);
    const fast = fastSelectors(this.requests, onScreen);
    const [candidates, previous] = [fast.join(), this.seen];
    this.seen = candidates;
    if (candidates !== previous || candidates === this.fast.join()) return;
    this.fast = fast;
    if (fast.length === 0) this.store.clearFast();
    this.onchange(this.subscribed, fast);
  }
}
