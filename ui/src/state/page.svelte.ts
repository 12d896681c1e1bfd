// The page's state as its components see it: composed here of parts, to which this hands what the leader says, and time.

import { Client } from '../api/client';
import type { Browser } from '../browser';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import { Link } from '../live/link';
import { ELECTION_MS_MAX } from '../live/link-view';
import { Sockets } from '../live/sockets';
import { baseOf } from '../view/route';
import { Absence } from './absence.svelte';
import { Access } from './access.svelte';
import { Address } from './address.svelte';
import { Alarms } from './alarms.svelte';
import type { Timer } from './asked.svelte';
import { Commands } from './commands.svelte';
import { Declared } from './declared.svelte';
import { Deeds } from './deeds.svelte';
import { Holders } from './holders.svelte';
import { Log } from './log.svelte';
import { Operator } from './operator.svelte';
import type { Part } from './part';
import { Past } from './past.svelte';
import { Site } from './site.svelte';
import { Sound } from './sound.svelte';
import { Tags } from './tags.svelte';
import { Trends } from './trends.svelte';

/** Ages and the link's chip are brought up to date so often, in ms: often enough for tenths of a second that are read, not watched. */
const BEAT_MS = 500;
/** Without a leader the last known state is asked for over HTTP so often, in ms. */
const FALLBACK_MS = 2_000;

export class Page {
  /** Where the page has come from. */
  readonly base: string;
  readonly access: Access;
  readonly address: Address;
  readonly operator: Operator;
  readonly client: Client;
  /** For what a view asks for itself: `new Asked(..., page.timer)`. */
  readonly timer: Timer;
  readonly site: Site;
  readonly tags: Tags;
  readonly commands: Commands;
  readonly deeds: Deeds;
  readonly alarms: Alarms;
  readonly sound: Sound;
  readonly declared: Declared;
  readonly log: Log;
  readonly holders: Holders;
  readonly absence: Absence;
  readonly trends: Trends;
  /** The moment that it shows, UTC in ms; undefined if that is now. */
  readonly past: number | undefined;

  private readonly sockets: Sockets;
  private readonly parts: readonly Part[];
  private frameAsked = false;
  private fallbackAt = 0;

  constructor(private readonly browser: Browser) {
    const base = (this.base = baseOf(browser.address()));
    const link = new Link(base, browser.remembered, Math.random);
    this.address = new Address(browser);
    const access = new Access(browser, {
      door: () => this.client.door,
      site: () => this.declared.site,
      onchange: () => this.sockets.restart(),
    });
    this.access = access;
    this.operator = new Operator(browser, () => access.name);
    this.sockets = new Sockets(link, browser, this.onData, this.askFrame, access);
    this.site = new Site(browser, this.sockets, (generation) => this.tags.store.isClosest(generation));
    const urls = () => [this.site.link.url, ...this.site.link.urls, base, ...browser.remembered].filter((url) => url !== '');
    this.client = new Client({ fetch: browser.fetch, urls, access });
    this.tags = new Tags((selectors, closer) => this.sockets.subscribe(selectors, closer));
    this.timer = { after: browser.after, siteMs: this.site.now };
    this.alarms = new Alarms(this.client, this.timer, this.site.isLive);
    this.sound = new Sound(browser, this.timer, () => (this.operator.hasSound ? this.alarms.all : []));
    this.declared = new Declared(this.client, this.timer);
    this.log = new Log(this.sockets);
    this.holders = new Holders(this.client.hands.listControl, this.timer, this.log);
    this.absence = new Absence(this.client, this.timer, browser, this.log);
    this.commands = new Commands(this.client, this.timer, this.site.isLive, (tag) => this.declared.tagOf(tag));
    this.deeds = new Deeds(this.timer);
    this.trends = new Trends(this.client, this.timer, this.tags, browser, () => !access.isRemote);
    // The trends take from the tags what these have heard, and the holders from the log.
    this.parts = [
      access,
      this.site,
      this.tags,
      this.commands,
      this.alarms,
      this.declared,
      this.log,
      this.holders,
      this.absence,
      this.trends,
    ];
  }

  start(): void {
    this.sockets.start();
    this.alarms.start();
    this.browser.every(BEAT_MS, this.beat);
    this.beat();
  }

  /** The page became visible, or the network came back. */
  wake = (): void => this.sockets.wake();

  /** This page as it was at a past moment: UTC, ms. */
  at(ms: number): Past {
    return new Past(this, this.browser, this.sockets, ms);
  }

  /** Whether something can be done from here: what is over cannot be changed, nobody stands at a wall, and guests only look. */
  get isOperable(): boolean {
    return this.past === undefined && !this.address.route.kiosk && !this.access.isRemote;
  }

  /** Opens what is shown here at another node. Whoever is logged in stays so, by a ticket; if there is none to be had, he is asked there. */
  async moveTo(url: string): Promise<void> {
    const issued = this.access.token ? await this.client.door.issueTicket(url).catch(() => {}) : undefined;
    this.browser.tab.go(`${url}/${this.address.to({})}${issued ? `#ticket=${issued.ticket}` : ''}`);
  }

  /** What somebody has typed, and was told of the audit, is not for whoever logs in next. */
  forgetHolder = (): void => {
    this.commands.flows = new Map();
    this.absence.missed = undefined;
  };

  dismissSwitch(): void {
    this.sockets.dismissSwitch();
  }

  /** Monotonic, for what the link's view is compared with. */
  now = (): number => this.browser.now();

  private onData = (url: string, message: LiveResponse): void => {
    const view = this.sockets.view();
    // A welcome in the middle of a stream changes nothing; at its beginning the ids of frames count anew.
    const begins = message.kind.case === 'welcome' && (view.phase !== 'live' || view.url !== url);
    for (const part of this.parts) {
      if (begins) part.begin?.();
      part.hear(message);
    }
  };

  /** One flush per animation frame, however many messages came. */
  private askFrame = (): void => {
    if (this.frameAsked) return;
    this.frameAsked = true;
    this.browser.nextFrame(() => {
      this.frameAsked = false;
      this.tags.paint();
      this.site.paint();
      this.trends.paint();
    });
  };

  private beat = (): void => {
    this.access.beat();
    this.site.beat();
    this.sound.beat();
    this.trends.paint();
    const { phase, sinceMs, url } = this.site.link;
    // A leader that has welcomed the page is about to tell all of it, however slow the link: to ask for the same beside that would make it slower.
    const wanted = url === '' && (phase === 'connecting' || (phase === 'lost' && sinceMs > ELECTION_MS_MAX));
    if (wanted && this.now() - this.fallbackAt >= FALLBACK_MS) {
      this.fallbackAt = this.now();
      void this.askWithoutLeader();
    }
  };

  /** What any node knows, while there is no leader to say it: who is there, and the last values. */
  private async askWithoutLeader(): Promise<void> {
    try {
      const cluster = await this.client.getCluster();
      if (this.site.isLive()) return;
      this.site.load(cluster);
      // A socket is about to tell them, the leader's or a follower's, unless none can be opened.
      const { reachable, sinceMs } = this.sockets.view();
      if (cluster.leader && (reachable > 0 || sinceMs < ELECTION_MS_MAX)) return;
      const tags = cluster.initialised ? await this.client.getTags(this.tags.wanted) : [];
      if (tags.length > 0 && !this.site.isLive()) this.tags.load(tags);
    } catch {
      // The strip already says that nobody answers; the next beat asks again.
    }
  }
}
