// The UI's state as of a past time. All lab data is fetched again for that time. The user, route
// and preferences are shared with the live state.

import { ReplayClient } from '../api/replay';
import type { Browser } from '../browser';
import { NOTHING } from '../data/subscription';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';
import type { Sockets } from '../live/sockets';
import { Absence } from './absence.svelte';
import { Alarms } from './alarms.svelte';
import { Query, type Timer } from './query.svelte';
import { Commands } from './commands.svelte';
import type { AppState } from './page.svelte';
import { Site } from './site.svelte';
import { Tags } from './tags.svelte';

/** A `Site` whose clock is frozen. */
class ReplaySite extends Site {
  constructor(
    browser: Browser,
    sockets: Sockets,
    private readonly at: number,
  ) {
    super(browser, sockets, () => false);
    this.ms = at;
    // Any node can serve recorded data, whichever node leads now.
    this.link = { ...this.link, phase: 'live', sinceMs: 0 };
  }

  override live = (): number => this.at;
  override isLive = (): boolean => false;
}

export class ReplayState {
  /** The state that views get instead of the live `AppState`. */
  readonly page: AppState;
  /** The query for the values that the views need. Undefined until they need any. */
  values = $state.raw<Query<readonly TagReading[]>>();

  private readonly client: ReplayClient;
  private readonly timer: Timer;
  private stopQuery = () => {};

  constructor(live: AppState, browser: Browser, sockets: Sockets, ms: number) {
    const { config } = live;
    this.client = new ReplayClient(live.client, ms, {
      site: () => config.query.data?.site,
      tagOf: (path) => config.tagOf(path),
      alarmOf: (path) => config.alarmOf(path),
    });
    this.timer = { after: browser.after, siteMs: () => ms };
    const { client, timer } = this;
    this.page = Object.assign(Object.create(live) as AppState, {
      client,
      timer,
      replayMs: ms,
      site: new ReplaySite(browser, sockets, ms),
      tags: new Tags((selectors) => this.fetchTags(selectors)),
      alarms: new Alarms(client, timer, () => true),
      absence: new Absence(client, timer, browser, live.log),
      commands: new Commands(
        client,
        timer,
        () => false,
        (tag) => config.tagOf(tag),
      ),
    } satisfies Partial<AppState>);
  }

  /** Fetches the data that all views need, until the returned function is called. */
  start(): () => void {
    const cluster = new Query(
      async () => this.page.site.load(await this.client.getCluster()),
      this.timer,
    );
    const stops = [cluster.start(), this.page.alarms.start(), this.page.commands.query.start()];
    return () => {
      for (const stop of stops) stop();
      this.stopQuery();
    };
  }

  private fetchTags(selectors: readonly string[]): void {
    this.stopQuery();
    if (selectors === NOTHING) return;
    this.values = new Query(async () => {
      const tags = await this.client.getTags(selectors);
      if (selectors === this.page.tags.subscribed) this.page.tags.load(tags);
      return tags;
    }, this.timer);
    this.stopQuery = this.values.start();
  }
}
