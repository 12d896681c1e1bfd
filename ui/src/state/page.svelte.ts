// The UI's root state. It composes the state parts, and dispatches the leader's messages and timer
// ticks to them.

import { Client } from '../api/client';
import type { Browser } from '../browser';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import { Link } from '../live/link';
import { ELECTION_MS_MAX } from '../live/link-view';
import { Sockets } from '../live/sockets';
import { baseOf, pathOf } from '../view/route';
import { Absence } from './absence.svelte';
import { Access } from './access.svelte';
import { Address } from './address.svelte';
import { Alarms } from './alarms.svelte';
import type { Timer } from './query.svelte';
import { Commands } from './commands.svelte';
import { SiteConfig } from './config.svelte';
import { Operations } from './operations.svelte';
import { ControlHolders } from './holders.svelte';
import { AuditFeed } from './audit-feed.svelte';
import { Notes } from './notes.svelte';
import { Operator } from './operator.svelte';
import type { StatePart } from './part';
import { ReplayState } from './replay.svelte';
import { Screens } from './screens.svelte';
import { Site } from './site.svelte';
import { Sound } from './sound.svelte';
import { Tags } from './tags.svelte';
import { Trends } from './trends.svelte';

/**
 * Refresh interval for ages and the connection status, in ms. It is fast enough for ages in tenths
 * of a second that are only glanced at.
 */
const TICK_MS = 500;
/** Interval for polling the last known state over HTTP while there is no leader, in ms. */
const FALLBACK_MS = 2_000;

export class AppState {
  /** The base URL that the UI was loaded from. */
  readonly base: string;
  readonly access: Access;
  readonly address: Address;
  readonly operator: Operator;
  readonly client: Client;
  /** For a view's own queries: `new Query(..., page.timer)`. */
  readonly timer: Timer;
  readonly site: Site;
  readonly tags: Tags;
  readonly commands: Commands;
  readonly operations: Operations;
  readonly alarms: Alarms;
  readonly sound: Sound;
  readonly screens: Screens;
  readonly config: SiteConfig;
  readonly log: AuditFeed;
  readonly holders: ControlHolders;
  readonly absence: Absence;
  readonly notes: Notes;
  readonly trends: Trends;
  /** The replay time (UTC, ms), or undefined for live data. */
  readonly replayMs: number | undefined;

  private readonly sockets: Sockets;
  private readonly parts: readonly StatePart[];
  private frameRequested = false;
  private fallbackAt = 0;

  constructor(private readonly browser: Browser) {
    const base = (this.base = baseOf(browser.address()));
    const link = new Link(base, browser.savedPeers, Math.random);
    this.address = new Address(browser);
    const access = new Access(browser, {
      auth: () => this.client.auth,
      site: () => this.config.site,
      onchange: () => this.sockets.restart(),
    });
    this.access = access;
    this.operator = new Operator(browser, () => access.name);
    this.sockets = new Sockets(link, browser, this.onData, this.requestFrame, access);
    this.site = new Site(browser, this.sockets, (generation) =>
      this.tags.store.isFastest(generation),
    );
    const urls = () =>
      [this.site.link.url, ...this.site.link.urls, base, ...browser.savedPeers].filter(
        (url) => url !== '',
      );
    this.client = new Client({ fetch: browser.fetch, urls, access });
    this.tags = new Tags((selectors, fast) => this.sockets.subscribe(selectors, fast));
    this.timer = { after: browser.after, siteMs: this.site.live };
    this.alarms = new Alarms(this.client, this.timer, this.site.isLive);
    this.sound = new Sound(browser, this.timer, () =>
      this.operator.hasSound ? this.alarms.all : [],
    );
    this.config = new SiteConfig(this.client, this.timer, () => this.commands.onConfigLoaded());
    this.screens = new Screens(this.client.screens, this.timer, browser, () => access.isRemote);
    this.log = new AuditFeed(this.sockets);
    this.holders = new ControlHolders(this.client.operations.listControl, this.timer, this.log);
    this.absence = new Absence(this.client, this.timer, browser, this.log);
    this.notes = new Notes(this.client, this.timer, browser, () => access.user ?? '');
    this.commands = new Commands(this.client, this.timer, this.site.canSend, (tag) =>
      this.config.tagOf(tag),
    );
    this.operations = new Operations(this.timer);
    this.trends = new Trends(this.client, this.timer, this.tags, browser, () => !access.isRemote);
    // Order matters: `trends` reads from `tags`, and `holders` reads from `log`.
    this.parts = [
      access,
      this.site,
      this.tags,
      this.commands,
      this.alarms,
      this.config,
      this.screens,
      this.log,
      this.holders,
      this.absence,
      this.notes,
      this.trends,
    ];
  }

  start(): void {
    this.sockets.start();
    this.alarms.start();
    this.browser.every(TICK_MS, this.tick);
    this.tick();
  }

  /** Call when the tab becomes visible or the network comes back. */
  wake = (): void => this.sockets.wake();

  /** Returns the state as of a past time (UTC, ms). */
  at(ms: number): ReplayState {
    return new ReplayState(this, this.browser, this.sockets, ms);
  }

  /** Whether operations are offered. They are not in a replay, on a kiosk or in the remote view. */
  get isOperable(): boolean {
    return this.replayMs === undefined && !this.address.route.kiosk && !this.access.isRemote;
  }

  /**
   * Opens the current view on another node. A ticket carries the login over. If none can be issued,
   * the user must log in there.
   */
  async moveTo(url: string): Promise<void> {
    const issued = this.access.token
      ? await this.client.auth.issueTicket(url).catch(() => {})
      : undefined;
    this.browser.tab.go(
      `${new URL(url).origin}${pathOf(this.address.route, url)}${issued ? `#ticket=${issued.ticket}` : ''}`,
    );
  }

  /** Clears the user's drafts and missed audit entries, so that the next user does not see them. */
  clearUserData = (): void => {
    this.commands.flows = new Map();
    this.absence.missed = undefined;
  };

  dismissSwitch(): void {
    this.sockets.dismissSwitch();
  }

  /** Monotonic time, for comparison with the times in `LinkView`. */
  now = (): number => this.browser.now();

  private onData = (url: string, message: LiveResponse): void => {
    const view = this.sockets.view();
    // A welcome in the middle of a stream changes nothing. At the start of a stream, frame ids are
    // reassigned.
    const isStreamStart =
      message.kind.case === 'welcome' && (view.phase !== 'live' || view.url !== url);
    for (const part of this.parts) {
      if (isStreamStart) part.onStreamStart?.();
      part.handle(message);
    }
  };

  /** Schedules one flush per animation frame, however many messages arrive. */
  private requestFrame = (): void => {
    if (this.frameRequested) return;
    this.frameRequested = true;
    this.browser.nextFrame(() => {
      this.frameRequested = false;
      this.tags.paint();
      this.site.paint();
      this.trends.paint();
    });
  };

  private tick = (): void => {
    this.access.tick();
    this.site.tick();
    this.sound.tick();
    this.tags.tick();
    this.trends.paint();
    const { phase, sinceMs, url } = this.site.link;
    // A leader that has sent its welcome is about to send everything. Fetching the same data in
    // parallel would only slow down a slow link.
    const needsFallback =
      url === '' && (phase === 'connecting' || (phase === 'lost' && sinceMs > ELECTION_MS_MAX));
    if (needsFallback && this.now() - this.fallbackAt >= FALLBACK_MS) {
      this.fallbackAt = this.now();
      void this.fetchWithoutLeader();
    }
  };

  /** Fetches the members and the last values from any node while there is no leader. */
  private async fetchWithoutLeader(): Promise<void> {
    try {
      const cluster = await this.client.getCluster();
      if (this.site.isLive()) return;
      this.site.load(cluster);
      // A socket to the leader or a follower will deliver the tags, unless none can be opened.
      const { reachable, sinceMs } = this.sockets.view();
      if (cluster.leader && (reachable > 0 || sinceMs < ELECTION_MS_MAX)) return;
      const tags = cluster.initialised ? await this.client.getTags(this.tags.subscribed) : [];
      if (tags.length > 0 && !this.site.isLive()) this.tags.load(tags);
    } catch {
      // The connection banner already reports the failure. A later tick retries.
    }
  }
}
