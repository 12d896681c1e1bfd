// The history of the plotted tags, joined with their live samples. Each plot has a feed. The feed
// of the trends page is kept when the user leaves the page. History that was missed meanwhile, or
// without a leader, is fetched again.

import { type Client, describeError } from '../api/client';
import { Refusal } from '../api/nodes';
import type { Browser } from '../browser';
import { LiveSamples } from '../data/live-samples';
import { joinSeries, type Row, type Series, seriesOf, type Span } from '../data/series';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import { staleMsOf } from '../format/quality';
import type { Route } from '../view/route';
import { Query, type Timer } from './query.svelte';
import type { StatePart } from './part';
import type { Tags } from './tags.svelte';

/** Rows per query and tag: one for every one or two pixels of a wide screen. */
const POINTS = 600;
/**
 * History is fetched again after a 60th of the displayed span, within these bounds in ms. Live
 * samples cover the time between.
 */
const EVERY_MS_MIN = 10_000;
const EVERY_MS_MAX = 60_000;
/** A live plot scrolls at most this often, in ms. */
const STEP_MS_MIN = 100;
/**
 * A plot that scrolls rarely also fetches rarely, but before the buffer of live samples is full at
 * 10 Hz.
 */
const SLOW_EVERY_MS_MAX = 240_000;

export interface TrendQuery {
  tags: readonly { tag: string; isWritable: boolean }[];
  lengthMs: number;
  /** The end of the span (UTC, ms), or undefined to follow live data. */
  until: number | undefined;
  /** The most rows per tag, if the default is too coarse. */
  points?: number | undefined;
}

/** A tag's recorded history. */
export interface TagTrend extends Series, Span {
  unit: string;
  /** The longest interval that a row aggregates, in ms. 0 if all rows are samples. */
  intervalMs: number;
  commanded: readonly Row[];
  /** Why the query was refused, or an empty string. */
  error: string;
}

type TrendHistory = ReadonlyMap<string, TagTrend>;

/** A plot that is saved in this browser. */
export interface Preset {
  name: string;
  /** Its traces, as in a URL. */
  tags: readonly string[];
}

export class Trends implements StatePart {
  /** The feed of the trends page. */
  readonly feed: TrendFeed;
  presets = $state.raw<readonly Preset[]>([]);
  /** The route at the time when the user left the page. */
  lastRoute: Pick<Route, 'subject' | 'window' | 'at' | 'from' | 'to'> | undefined;

  /** The feeds of the plots on screen. */
  private readonly active = new Set<TrendFeed>();

  constructor(
    private readonly client: Client,
    private readonly timer: Timer,
    private readonly tags: Tags,
    private readonly browser: Pick<Browser, 'load' | 'save'>,
    private readonly hasHistory: () => boolean,
  ) {
    this.presets = presetsOf(browser.load('trends'));
    this.feed = this.createFeed();
  }

  createFeed(): TrendFeed {
    return new TrendFeed(this.client, this.timer, this.tags, this.hasHistory, this.active);
  }

  onStreamStart(): void {
    for (const feed of this.active) feed.onStreamStart();
  }

  handle(message: LiveResponse): void {
    for (const feed of this.active) feed.handle(message);
  }

  paint(): void {
    for (const feed of this.active) feed.paint();
  }

  /**
   * Returns the route of the trends page with these tags added to the previous ones. It ends a
   * zoom.
   */
  with(...tags: string[]): Partial<Route> {
    const previous = (this.lastRoute?.subject ?? '').split(',').filter((trace) => trace !== '');
    const tagOf = (trace: string) => trace.split(':')[0] ?? '';
    const added = tags.map(
      (tag) => previous.find((trace) => tagOf(trace) === tag)?.replace(':hidden', '') ?? tag,
    );
    const subject = [...previous.filter((trace) => !tags.includes(tagOf(trace))), ...added].join();
    return { ...this.lastRoute, page: 'trends', subject, from: '', to: '' };
  }

  /** Saves a preset in this browser. An empty list of tags deletes it. */
  savePreset(name: string, tags: readonly string[]): void {
    const others = this.presets.filter((preset) => preset.name !== name);
    this.presets = tags.length > 0 ? [...others, { name, tags }] : others;
    this.browser.save('trends', JSON.stringify(this.presets));
  }
}

/** The data of one plot. */
export class TrendFeed implements StatePart {
  /** The right edge of a live plot, in site time (UTC, ms). */
  now = $state.raw(0);
  /**
   * A live plot scrolls in steps of this length, in ms. A step shorter than a pixel would redraw
   * the same picture.
   */
  stepMs = STEP_MS_MIN;

  private query = $state.raw<Query<TrendHistory>>();
  /** The latest result of any query. */
  private latest: TrendHistory = new Map();
  readonly history = $derived.by(() => this.query?.data ?? this.latest);
  readonly error = $derived.by(() => this.query?.error ?? '');

  private readonly live = new Map<string, LiveSamples>();
  private needsRefetch = false;

  constructor(
    private readonly client: Client,
    private readonly timer: Timer,
    private readonly tags: Tags,
    /** Without history, only live samples are shown. */
    private readonly hasHistory: () => boolean,
    private readonly active: Set<TrendFeed>,
  ) {}

  /**
   * Fetches the history of some tags and collects their live samples, until the returned function
   * is called.
   */
  follow(request: TrendQuery): () => void {
    const everyMs = Math.max(
      EVERY_MS_MIN,
      Math.min(EVERY_MS_MAX, request.lengthMs / 60),
      Math.min(SLOW_EVERY_MS_MAX, this.stepMs),
    );
    const names = request.tags.map(({ tag }) => tag);
    for (const tag of this.live.keys()) if (!names.includes(tag)) this.live.delete(tag);
    for (const tag of names) if (!this.live.has(tag)) this.live.set(tag, new LiveSamples());
    const query = new Query(() => this.fetchAll(request), this.timer, everyMs);
    this.query = query;
    this.now = this.timer.siteMs();
    this.active.add(this);
    const stop = query.start();
    return () => {
      stop();
      this.active.delete(this);
      this.interrupt();
    };
  }

  /** Returns a tag's recorded and live data in a span. */
  seriesOf(tag: string, span: Span): Series {
    const pollMs = Number(this.tags.readingOf(tag)?.pollMs ?? 0n);
    return joinSeries(
      this.history.get(tag),
      this.live.get(tag)?.samples ?? [],
      span,
      staleMsOf(pollMs),
    );
  }

  onStreamStart(): void {
    this.interrupt();
    this.needsRefetch = true;
  }

  handle({ kind }: LiveResponse): void {
    if (kind.case === 'snapshot' && this.needsRefetch) {
      this.needsRefetch = false;
      this.query?.start();
    }
    if (kind.case !== 'snapshot' && kind.case !== 'frame') return;
    const { store } = this.tags;
    for (const [tag, live] of this.live) {
      const id = store.idOf(tag) ?? -1;
      const at = store.times[id];
      if (at) live.add({ at, value: store.values[id] ?? NaN, quality: store.qualities[id] ?? 0 });
    }
  }

  /** Scrolls the plot if it would move by at least one step. */
  paint(): void {
    const now = this.timer.siteMs();
    if (Math.abs(now - this.now) >= Math.max(STEP_MS_MIN, this.stepMs)) this.now = now;
  }

  private interrupt(): void {
    for (const live of this.live.values()) live.interrupt();
  }

  private async fetchAll({
    tags,
    lengthMs,
    until,
    points = POINTS,
  }: TrendQuery): Promise<TrendHistory> {
    if (!this.hasHistory()) return this.latest;
    const to = until ?? this.timer.siteMs();
    const span = { from: to - lengthMs, to };
    const trends = await Promise.all(
      tags.map(({ tag, isWritable }) => this.fetchTag(tag, span, points, isWritable)),
    );
    if (until === undefined) for (const live of this.live.values()) live.trim(to);
    // The plot must reach the end of the new history, or a change that was just recorded would stay
    // hidden for a step.
    if (until === undefined) this.now = Math.max(this.now, to);
    this.latest = new Map(tags.map(({ tag }, i) => [tag, trends[i] as TagTrend]));
    return this.latest;
  }

  private async fetchTag(
    tag: string,
    span: Span,
    points: number,
    isWritable: boolean,
  ): Promise<TagTrend> {
    try {
      const { read, commanded } = await this.client.getTrend(tag, span, points, isWritable);
      const unit = read.at(-1)?.unit ?? '';
      const intervalMs = Math.max(0, ...read.map((message) => Number(message.intervalMs)));
      return {
        ...span,
        ...seriesOf(read, span),
        unit,
        intervalMs,
        commanded: seriesOf(commanded, span).rows,
        error: '',
      };
    } catch (error) {
      // A refusal affects only this tag. The others are still shown.
      if (!(error instanceof Refusal) || error.status >= 500) throw error;
      return {
        ...span,
        rows: [],
        gaps: [],
        unit: '',
        intervalMs: 0,
        commanded: [],
        error: describeError(error).message,
      };
    }
  }
}

/**
 * Parses and validates stored presets. An earlier version or another program may have stored
 * arbitrary data.
 */
function presetsOf(text = '[]'): Preset[] {
  try {
    const stored: unknown = JSON.parse(text);
    const isPreset = (item: Partial<Preset> | null): item is Preset =>
      typeof item?.name === 'string' &&
      Array.isArray(item.tags) &&
      item.tags.every((tag) => typeof tag === 'string');
    return Array.isArray(stored) ? stored.filter(isPreset) : [];
  } catch {
    return [];
  }
}
