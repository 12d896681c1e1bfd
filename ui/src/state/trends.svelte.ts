// The past of some tags as nodes tell it, and behind it what is heard live. All of it stays when its page is left, and what was missed
// meanwhile, or while there was no leader, is asked for.

import { type Client, errorOf } from '../api/client';
import { Refusal } from '../api/nodes';
import type { Browser } from '../browser';
import { Heard } from '../data/heard';
import { joined, type Row, type Series, seriesOf, type Span } from '../data/series';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import { staleMsOf } from '../format/quality';
import type { Route } from '../view/route';
import { Asked, type Timer } from './asked.svelte';
import type { Part } from './part';
import type { Tags } from './tags.svelte';

/** Rows of an answer for each tag: one for each pixel or two of a wide screen. */
const POINTS = 600;
/** The past is asked for again after a 60th of what is shown, in ms, within these bounds: until then it is heard live. */
const EVERY_MS_MIN = 10_000;
const EVERY_MS_MAX = 60_000;
/** The picture moves by a pixel of a wide screen at once, in ms: at most ten times a second. */
const STEP_MS_MIN = 100;
const PIXELS = 1_000;

export interface Question {
  tags: readonly { tag: string; isWritable: boolean }[];
  lengthMs: number;
  /** UTC, ms; undefined: now, and on. */
  until: number | undefined;
}

/** What nodes tell of a tag. */
export interface Told extends Series, Span {
  unit: string;
  commanded: readonly Row[];
  /** Why it was refused; empty if it was not. */
  trouble: string;
}

type Past = ReadonlyMap<string, Told>;

/** Tags that somebody looks at together, under a name. */
export interface Preset {
  name: string;
  tags: readonly string[];
}

export class Trends implements Part {
  /** The right end of a picture that is live: UTC at the site, ms. */
  now = $state.raw(0);
  presets = $state.raw<readonly Preset[]>([]);
  /** The address at which the page was left. */
  left: Pick<Route, 'subject' | 'window' | 'at'> | undefined;

  private asked = $state.raw<Asked<Past>>();
  /** The latest answer to any question. */
  private known: Past = new Map();
  readonly past = $derived.by(() => this.asked?.answer ?? this.known);
  readonly trouble = $derived.by(() => this.asked?.trouble ?? '');

  private readonly heard = new Map<string, Heard>();
  private stepMs = STEP_MS_MIN;
  private isTorn = false;

  constructor(
    private readonly client: Client,
    private readonly timer: Timer,
    private readonly tags: Tags,
    private readonly browser: Pick<Browser, 'recall' | 'keep'>,
    /** Without one, all that is known is what was heard. */
    private readonly hasHistory: () => boolean,
  ) {
    this.presets = presetsOf(browser.recall('trends'));
  }

  /** Asks for the past of some tags, and listens to them, until the returned function is called. */
  follow(question: Question): () => void {
    const everyMs = Math.max(EVERY_MS_MIN, Math.min(EVERY_MS_MAX, question.lengthMs / 60));
    this.stepMs = Math.max(STEP_MS_MIN, question.lengthMs / PIXELS);
    const names = question.tags.map(({ tag }) => tag);
    for (const tag of this.heard.keys()) if (!names.includes(tag)) this.heard.delete(tag);
    for (const tag of names) if (!this.heard.has(tag)) this.heard.set(tag, new Heard());
    const asked = new Asked(() => this.ask(question), this.timer, everyMs);
    this.asked = asked;
    this.paint();
    const stop = asked.start();
    return () => {
      stop();
      this.tear();
    };
  }

  /** All that is known of a tag in a time. */
  seriesOf(tag: string, span: Span): Series {
    const pollMs = Number(this.tags.readingOf(tag)?.pollMs ?? 0n);
    return joined(this.past.get(tag), this.heard.get(tag)?.samples ?? [], span, staleMsOf(pollMs));
  }

  begin(): void {
    this.tear();
    this.isTorn = true;
  }

  hear({ kind }: LiveResponse): void {
    if (kind.case === 'snapshot' && this.isTorn) {
      this.isTorn = false;
      this.asked?.start();
    }
    if (kind.case !== 'snapshot' && kind.case !== 'frame') return;
    const { store } = this.tags;
    for (const [tag, heard] of this.heard) {
      const id = store.idOf(tag) ?? -1;
      const at = store.times[id];
      if (at) heard.hear({ at, value: store.values[id] ?? NaN, quality: store.qualities[id] ?? 0 });
    }
  }

  /** Lets the picture move on, if that is to be seen. */
  paint(): void {
    const now = this.timer.siteMs();
    if (Math.abs(now - this.now) >= this.stepMs) this.now = now;
  }

  /** Where the page is that has these tags beside those that it had when it was left. */
  with(...tags: string[]): Partial<Route> {
    const others = (this.left?.subject ?? '').split(',').filter((each) => each !== '' && !tags.includes(each));
    return { ...this.left, page: 'trends', subject: [...others, ...tags].join() };
  }

  /** Keeps tags under a name in this browser; without any it is forgotten. */
  keep(name: string, tags: readonly string[]): void {
    const others = this.presets.filter((preset) => preset.name !== name);
    this.presets = tags.length > 0 ? [...others, { name, tags }] : others;
    this.browser.keep('trends', JSON.stringify(this.presets));
  }

  private tear(): void {
    for (const heard of this.heard.values()) heard.tear();
  }

  private async ask({ tags, lengthMs, until }: Question): Promise<Past> {
    if (!this.hasHistory()) return this.known;
    const to = until ?? this.timer.siteMs();
    const span = { from: to - lengthMs, to };
    const told = await Promise.all(tags.map(({ tag, isWritable }) => this.tell(tag, span, isWritable)));
    if (until === undefined) for (const heard of this.heard.values()) heard.settle(to);
    this.known = new Map(tags.map(({ tag }, i) => [tag, told[i] as Told]));
    return this.known;
  }

  private async tell(tag: string, span: Span, isWritable: boolean): Promise<Told> {
    try {
      const { read, commanded } = await this.client.getPast(tag, span, POINTS, isWritable);
      const unit = read.at(-1)?.unit ?? '';
      return { ...span, ...seriesOf(read, span), unit, commanded: seriesOf(commanded, span).rows, trouble: '' };
    } catch (error) {
      // Of one tag nothing is known, for a reason; the others are.
      if (!(error instanceof Refusal) || error.status >= 500) throw error;
      return { ...span, rows: [], gaps: [], unit: '', commanded: [], trouble: errorOf(error).message };
    }
  }
}

/** What an earlier version, or another program, left there may be anything. */
function presetsOf(text = '[]'): Preset[] {
  try {
    const kept: unknown = JSON.parse(text);
    const isPreset = (one: Partial<Preset> | null): one is Preset =>
      typeof one?.name === 'string' && Array.isArray(one.tags) && one.tags.every((tag) => typeof tag === 'string');
    return Array.isArray(kept) ? kept.filter(isPreset) : [];
  } catch {
    return [];
  }
}
