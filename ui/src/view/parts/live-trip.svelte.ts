// The trip of one interlock, with the live values of its inputs and outputs. It is updated for the
// lifetime of the component that created it.

import { describeTrip, witnessesOf } from '../../format/trip';
import type { AppState } from '../../state/page.svelte';
import { Query } from '../../state/query.svelte';
import { trustNow } from '../tags/reading';

/** Refresh interval, in ms. Trips and recoveries are pushed at once. */
const EVERY_MS = 5_000;

export class LiveTrip {
  private readonly query = $derived.by(
    () => new Query(this.page.client.operations.listInterlocks, this.page.timer, EVERY_MS),
  );
  /** Only the live site has the state of its interlocks. */
  private readonly name = $derived.by(() =>
    this.page.replayMs === undefined && !this.page.access.isRemote ? this.interlock() : '',
  );
  private readonly tagList = $derived.by(() => {
    const { tags = [], inputs = [] } = this.status ?? {};
    return [...tags.flatMap((tag) => witnessesOf(tag, this.page.config.site)), ...inputs].join();
  });

  /** Undefined while it is unknown, and once the trip has ended. */
  readonly status = $derived.by(() => {
    if (!this.name || this.query.error) return undefined;
    const found = this.query.data?.interlocks.find(({ name }) => name === this.name);
    return found && ['tripped', 'latched'].includes(found.state) ? found : undefined;
  });
  readonly text = $derived.by(() => {
    const { site, tags, config } = this.page;
    void tags.snapshots;
    const nowMs = site.ms;
    const valueOf = (tag: string) => {
      const id = tags.store.idOf(tag);
      const isFresh = id !== undefined && trustNow(tags.store, id, nowMs).trust === 'good';
      return isFresh ? tags.store.goodValueOf(tag) : undefined;
    };
    return this.status && describeTrip(this.status, config.site, valueOf);
  });

  /** `interlock` returns an empty string if there is no trip to follow. */
  constructor(
    private readonly page: AppState,
    private readonly interlock: () => string,
  ) {
    $effect(() => {
      if (!this.name) return undefined;
      void page.log.lastControlEntry;
      return this.query.start();
    });
    $effect(() => (this.tagList ? page.tags.subscribe(this.tagList.split(',')) : undefined));
  }
}
