// The site's screens. The list is polled, and a screen's cards are fetched when the list shows a
// new revision.

import { SvelteMap } from 'svelte/reactivity';
import type { ScreensApi } from '../api/screens';
import type { Browser } from '../browser';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import type { SaveScreenRequest, Screen, ScreenSummary } from '../gen/labkeeper/v1/screen_pb.js';
import type { StatePart } from './part';
import { Query, type Timer } from './query.svelte';

/**
 * Polling interval, in ms. A wall display follows a save this late. An unchanged list is a response
 * of a few bytes.
 */
const EVERY_MS = 2_000;
/** The feature level that introduced screens. */
const FEATURE_LEVEL = 3;

export interface StoredScreen {
  screen: Screen;
  revision: bigint;
}

export class Screens implements StatePart {
  readonly query: Query<readonly ScreenSummary[]>;
  /** The screens, ordered by title. */
  readonly all = $derived.by(() =>
    (this.query.data ?? []).toSorted((a, b) => screenTitle(a).localeCompare(screenTitle(b))),
  );
  /** The name of the start page, if there is one. */
  readonly start = $derived(this.all.find(({ start }) => start)?.name);
  /** Whether the site's feature level has screens. Undefined until the level is known. */
  isSupported = $state.raw<boolean>();
  /** The screens that have been fetched or saved, by name. */
  readonly loaded = new SvelteMap<string, StoredScreen>();
  /** The screen that this page deleted last, so that the user can undo that. */
  deleted = $state.raw<{ name: string; screen: Screen }>();

  private version = 0n;
  /** The version of `query.data`. */
  private listedVersion: bigint | undefined;

  constructor(
    private readonly api: ScreensApi,
    timer: Timer,
    /** Stores the drafts. */
    readonly storage: Pick<Browser, 'load' | 'save'>,
    /**
     * The read-only view does not receive the feature level. It uses only the node that served it,
     * which has the routes.
     */
    private readonly isRemote: () => boolean,
  ) {
    this.query = new Query(this.fetchList, timer, EVERY_MS);
  }

  handle({ kind }: LiveResponse): void {
    if (kind.case !== 'cluster') return;
    const isSupported = kind.value.level >= FEATURE_LEVEL || this.isRemote();
    if (isSupported && !this.isSupported) this.query.start();
    this.isSupported = isSupported;
  }

  summaryOf(name: string): ScreenSummary | undefined {
    return this.query.data?.find((each) => each.name === name);
  }

  /** Returns a screen's current revision number, or 0 if there is no such screen. */
  revisionOf(name: string): bigint {
    return this.summaryOf(name)?.current?.revision ?? 0n;
  }

  /**
   * Fetches a revision of a screen, with the list of its revisions. Revision 0 is the current one.
   */
  fetchRevision = (name: string, revision: bigint) => this.api.get(name, revision, this.version);

  /** Fetches an image. This also works in a replay, whose own client fetches only recorded data. */
  fetchImage = (hash: string) => this.api.image(hash);

  /** Fetches a screen's current revision into `loaded`. */
  async load(name: string): Promise<StoredScreen> {
    const { screen, revision } = await this.fetchRevision(name, 0n);
    if (!screen) throw new Error('the node sent no screen');
    this.loaded.set(name, { screen, revision });
    return { screen, revision };
  }

  /** Sends a save once. It is idempotent by the request's id. */
  async save(request: SaveScreenRequest): Promise<void> {
    const { screen, revision, version } = await this.api.save(request);
    if (screen) this.loaded.set(request.name, { screen, revision });
    await this.refresh(version);
  }

  async delete(
    name: string,
    { screen, revision }: StoredScreen,
    request: { id: string; actor: string; reason: string },
  ): Promise<void> {
    const { version } = await this.api.delete({
      kind: 'screen',
      name,
      expectedRevision: revision,
      ...request,
    });
    this.deleted = { name, screen };
    await this.refresh(version);
  }

  /**
   * Fetches the list after a change, so that the next page already shows the change. If that fails,
   * a later poll does it.
   */
  private async refresh(version: bigint): Promise<void> {
    this.version = version;
    await this.fetchList().catch(() => {});
  }

  private fetchList = async (): Promise<readonly ScreenSummary[]> => {
    const asked = this.version;
    const { screens, version, unchanged } = await this.api.list(
      asked,
      this.listedVersion === asked,
    );
    // A response that was requested before a save is outdated.
    if (!unchanged && (asked === this.version || version >= this.version)) {
      this.version = this.listedVersion = version;
      this.query.data = screens;
    }
    return this.query.data ?? screens;
  };
}

/** Returns the text that names a screen. */
export function screenTitle({ name, title }: Pick<ScreenSummary, 'name' | 'title'>): string {
  return title || name;
}
