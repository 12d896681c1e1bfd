// A screen that is being edited, with its undo history. Every change is stored in the browser, so a
// draft survives a reload.

import { create, fromJson, type JsonValue, toJson } from '@bufbuild/protobuf';
import { uuidV7 } from '../../../command/uuid';
import {
  type Card,
  type SaveScreenRequest,
  SaveScreenRequestSchema,
  type Screen,
} from '../../../gen/labkeeper/v1/screen_pb.js';
import type { AppState } from '../../../state/page.svelte';
import type { StoredScreen } from '../../../state/screens.svelte';
import { freeName } from '../cards';
import { Saver } from '../saver.svelte';

/**
 * Number of steps that can be undone. The steps share their unchanged cards, so each takes little
 * memory.
 */
const UNDO_MAX = 200;

/** A card with an id that stays the same while it is edited and moved. */
export interface Slot {
  id: number;
  card: Card;
}

export interface Content {
  title: string;
  start: boolean;
  slots: readonly Slot[];
}

type Context = Pick<AppState, 'base' | 'screens' | 'timer'> & {
  access: { name: string };
  operator: { actor: string };
};

/**
 * Two sites can share an origin, and two users can share a browser. `name` is empty for a new
 * screen.
 */
const storageKey = (page: Context, name: string) =>
  `draft ${page.base} ${page.access.name} ${name}`;

/** Returns the stored draft of a screen, in the form of the request that would save it. */
export function storedDraft(page: Context, name: string): SaveScreenRequest | undefined {
  try {
    const json = JSON.parse(page.screens.storage.load(storageKey(page, name)) ?? '') as JsonValue;
    return fromJson(SaveScreenRequestSchema, json, { ignoreUnknownFields: true });
  } catch {
    return undefined;
  }
}

export function discardDraft(page: Context, name: string): void {
  page.screens.storage.save(storageKey(page, name), '');
}

export class Draft {
  content = $state.raw<Content>({ title: '', start: false, slots: [] });
  /** The screen's name. A new screen gets one when it is saved. */
  name = $state.raw('');
  /** The revision that the draft is based on; 0 for a new screen. */
  revision = $state.raw(0n);
  /** Whether the browser has stored the latest change. Its storage can be full or blocked. */
  isStored = $state.raw(true);
  readonly saver: Saver;

  private past = $state.raw<readonly Content[]>([]);
  private future = $state.raw<readonly Content[]>([]);
  /** The content without any change. Undefined if the draft was restored after a reload. */
  private readonly original: Content | undefined;
  private lastField = '';
  private lastId = 0;

  /** `key` is the name in the URL, which is empty for a new screen. */
  constructor(
    private readonly page: Context,
    private readonly key: string,
    current: StoredScreen | undefined,
  ) {
    this.saver = new Saver((request) => page.screens.save(request), page.timer);
    const stored = storedDraft(page, key);
    const screen = stored?.screen ?? current?.screen;
    if (screen) this.content = this.contentOf(screen);
    this.name = stored?.name ?? key;
    this.revision = stored?.expectedRevision ?? current?.revision ?? 0n;
    if (stored?.id) this.saver.unconfirmed = stored;
    if (!stored) this.original = this.content;
  }

  get isChanged(): boolean {
    return this.content !== this.original;
  }

  get canUndo(): boolean {
    return this.past.length > 0;
  }

  get canRedo(): boolean {
    return this.future.length > 0;
  }

  /**
   * Applies a change. Consecutive changes of the same `field`, such as the letters of a title, are
   * one undo step.
   */
  change(change: Partial<Content>, field = ''): void {
    if (!field || field !== this.lastField)
      this.past = [...this.past, this.content].slice(-UNDO_MAX);
    this.future = [];
    this.show({ ...this.content, ...change }, field);
  }

  undo(): void {
    const previous = this.past.at(-1);
    if (!previous) return;
    [this.past, this.future] = [this.past.slice(0, -1), [this.content, ...this.future]];
    this.show(previous);
  }

  redo(): void {
    const [next, ...later] = this.future;
    if (!next) return;
    [this.past, this.future] = [[...this.past, this.content], later];
    this.show(next);
  }

  /** Inserts cards, by default at the end. Returns the id of the last one. */
  add(cards: readonly Card[], at = this.content.slots.length): number {
    this.change({ slots: this.content.slots.toSpliced(at, 0, ...this.slotsOf(cards)) });
    return this.lastId;
  }

  update(id: number, change: Partial<Card>, field = ''): void {
    const slots = this.content.slots.map((slot) =>
      slot.id === id ? { id, card: { ...slot.card, ...change } } : slot,
    );
    this.change({ slots }, field && `${id} ${field}`);
  }

  remove(id: number): void {
    this.change({ slots: this.content.slots.filter((slot) => slot.id !== id) });
  }

  move(from: number, to: number): void {
    const { slots } = this.content;
    const slot = slots[from];
    if (slot && slots[to] && from !== to)
      this.change({ slots: slots.toSpliced(from, 1).toSpliced(to, 0, slot) });
  }

  /**
   * Replaces the content with an earlier revision. The choice of the start page is not taken from
   * it.
   */
  load(screen: Screen): void {
    this.change({ ...this.contentOf(screen), start: this.content.start });
  }

  /**
   * Saves the draft, and returns whether that succeeded. It repeats an unconfirmed request with the
   * same id.
   */
  async save(): Promise<boolean> {
    const { page, saver } = this;
    this.name ||= freeName(
      this.content.title,
      (name) => page.screens.summaryOf(name) !== undefined,
    );
    const request = saver.unconfirmed ?? {
      ...this.request(),
      id: uuidV7(page.timer.siteMs()),
      actor: page.operator.actor,
    };
    this.store(request);
    if (await saver.run(request)) {
      this.discard();
      return true;
    }
    // A new screen that was refused does not have its name yet.
    if (!saver.unconfirmed && this.revision === 0n) this.name = this.key;
    this.store(saver.unconfirmed ?? this.request());
    return false;
  }

  /** Saves the draft over the revision that another user has saved. */
  saveOver(revision: bigint): Promise<boolean> {
    [this.revision, this.saver.unconfirmed] = [revision, undefined];
    return this.save();
  }

  saveAsNew(): Promise<boolean> {
    this.change({ title: `${this.content.title || this.name} (copy)`, start: false });
    this.name = '';
    return this.saveOver(0n);
  }

  discard(): void {
    discardDraft(this.page, this.key);
  }

  private show(content: Content, field = ''): void {
    [this.content, this.lastField] = [content, field];
    // The next save has other content, so it is another request.
    [this.saver.unconfirmed, this.saver.error] = [undefined, undefined];
    if (this.isChanged) this.store(this.request());
    else this.discard();
  }

  private request(): SaveScreenRequest {
    const { title, start, slots } = this.content;
    const screen = { title: title.trim(), start, cards: slots.map(({ card }) => card) };
    return create(SaveScreenRequestSchema, {
      name: this.name,
      expectedRevision: this.revision,
      screen,
    });
  }

  private store(request: SaveScreenRequest): void {
    const { storage } = this.page.screens;
    const key = storageKey(this.page, this.key);
    const text = JSON.stringify(toJson(SaveScreenRequestSchema, request));
    storage.save(key, text);
    this.isStored = storage.load(key) === text;
  }

  private contentOf({ title, start, cards }: Screen): Content {
    return { title, start, slots: this.slotsOf(cards) };
  }

  private slotsOf(cards: readonly Card[]): Slot[] {
    return cards.map((card) => ({ id: ++this.lastId, card }));
  }
}
