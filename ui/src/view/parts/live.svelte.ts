// A displayed tag's live reading. It is updated for the lifetime of the component that created it.

import type { AppState } from '../../state/page.svelte';
import { RowSignal } from '../../state/rows.svelte';
import { formatReading } from '../tags/reading';

export class LiveTag {
  private readonly signal = new RowSignal();
  private readonly id = $derived.by(() =>
    this.page.tags.snapshots >= 0 ? this.page.tags.store.idOf(this.tag()) : undefined,
  );

  /** The tag's metadata, or undefined if there is no such tag. */
  readonly reading = $derived.by(() =>
    this.page.tags.snapshots >= 0 ? this.page.tags.readingOf(this.tag()) : undefined,
  );
  /** The formatted value and its trust level. */
  readonly shown = $derived.by(() => {
    this.follow();
    return this.id === undefined
      ? undefined
      : formatReading(this.page.tags.store, this.id, this.page.site.ms);
  });
  /** The numeric value, or NaN if there is no trustworthy one. */
  readonly number = $derived.by(() => {
    this.follow();
    return this.shown?.trust === 'bad' ? NaN : (this.page.tags.store.values[this.id ?? -1] ?? NaN);
  });

  constructor(
    private readonly page: AppState,
    private readonly tag: () => string,
  ) {
    $effect(() => (this.id === undefined ? undefined : page.tags.rows.watch(this.id, this.signal)));
  }

  private follow(): void {
    void [this.signal.tick, this.page.tags.snapshots];
  }
}
