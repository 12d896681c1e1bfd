// The logbook's UI state: the pinned notes, unsaved drafts, the time of the last visit, and queries
// that follow changes.

import { LogbookApi, type LogbookFilter, type LogbookList } from '../api/logbook';
import type { Client } from '../api/client';
import type { Browser } from '../browser';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import type { LogbookEntry } from '../gen/labkeeper/v1/logbook_pb.js';
import type { AppState } from './page.svelte';
import type { StatePart } from './part';
import { Query, type Timer } from './query.svelte';

/**
 * Polling interval, in ms. Most changes arrive at once as audit entries, but a viewer does not
 * receive those.
 */
const POLL_MS = 15_000;
/**
 * A visit ends after the Logbook page has not been shown for this long, in ms. A reload or a look
 * at a trend does not end it.
 */
const VISIT_GAP_MS = 10 * 60_000;
/** The largest page that a node returns. */
export const PAGE_ENTRIES_MAX = 1_000;

/** An unsaved note or edit. Times are UTC, in ms. */
export interface Draft {
  text: string;
  /** Undefined means the time of saving. */
  atMs?: number | undefined;
  endMs?: number | undefined;
  about: readonly string[];
  trend: string;
  pinned: boolean;
  /** The revision on which an edit is based. */
  revision: number;
  /**
   * The request id of the last attempt to save this content. Reusing it after a lost response
   * prevents a duplicate note.
   */
  id?: string | undefined;
}

export class Notes implements StatePart {
  readonly api: LogbookApi;
  /** All pinned notes of the site. It runs only while `watchPinned` is in use. */
  readonly pinned: Query<LogbookList>;
  /** Increases when a note has changed. */
  changes = $state.raw(0);

  private pinnedWatchers = 0;
  private stopPinned = () => {};

  constructor(
    client: Client,
    timer: Timer,
    private readonly browser: Pick<Browser, 'load' | 'save' | 'nextFrame'>,
    private readonly user: () => string,
  ) {
    this.api = new LogbookApi(client);
    this.pinned = new Query(
      () => this.api.list({ pinned: true, limit: PAGE_ENTRIES_MAX }, Infinity),
      timer,
      POLL_MS,
    );
  }

  handle({ kind }: LiveResponse): void {
    if (kind.case === 'audit' && kind.value.entries.some(({ action }) => action === 'note'))
      this.refresh();
  }

  /** Fetches all displayed notes again. */
  refresh = (): void => {
    this.changes += 1;
    if (this.pinnedWatchers > 0) this.pinned.start();
  };

  /** Keeps `pinned` current until the returned function is called. All callers share one query. */
  watchPinned(): () => void {
    if (this.pinnedWatchers++ === 0) this.stopPinned = this.pinned.start();
    return () => {
      if (--this.pinnedWatchers === 0) this.stopPinned();
    };
  }

  /** Returns the user's draft for a note, or for a new note if `number` is 0. */
  loadDraft(number: bigint): Draft | undefined {
    const draft = this.load<Draft>(`draft ${number}`);
    return typeof draft?.text === 'string' && Array.isArray(draft.about) ? draft : undefined;
  }

  saveDraft(number: bigint, draft: Draft | undefined): void {
    this.save(`draft ${number}`, draft);
  }

  /**
   * Records that the Logbook page shows the entries up to a site time, and reports when the
   * previous visit ended. During the first visit, it reports the start of that visit. It waits for
   * a paint, so a hidden tab records nothing.
   */
  recordVisit(shownMs: number, onvisit: (lastVisitMs: number) => void): void {
    this.browser.nextFrame(() => {
      const stored = this.load<{ lastVisitMs: number; shownMs: number }>('visit') ?? {
        lastVisitMs: shownMs,
        shownMs,
      };
      const lastVisitMs =
        shownMs - stored.shownMs > VISIT_GAP_MS ? stored.shownMs : stored.lastVisitMs;
      this.save('visit', { lastVisitMs, shownMs });
      onvisit(lastVisitMs);
    });
  }

  private load<T>(name: string): T | undefined {
    try {
      return (
        (JSON.parse(this.browser.load(`logbook ${name} ${this.user()}`) ?? 'null') as T | null) ??
        undefined
      );
    } catch {
      return undefined;
    }
  }

  private save(name: string, value: unknown): void {
    this.browser.save(`logbook ${name} ${this.user()}`, JSON.stringify(value ?? null));
  }
}

/**
 * Returns a query that follows a filter and changes to notes. Call it while a component
 * initializes. It fetches nothing while the filter is undefined, or on the read-only port, which
 * has no logbook.
 */
export function watchLogbook(
  page: AppState,
  filter: () => LogbookFilter | undefined,
  pages = () => 1,
): Query<LogbookList> {
  // The query restarts only when the filter's content changes.
  const json = $derived(page.access.isRemote ? undefined : JSON.stringify(filter()));
  const query = new Query(
    () => page.notes.api.list(JSON.parse(json ?? '{}') as LogbookFilter, pages()),
    page.timer,
    POLL_MS,
  );
  $effect(() => {
    void [page.notes.changes, pages()];
    return json === undefined ? undefined : query.start();
  });
  return query;
}

/** A note as a mark on a time axis. Times are UTC, in ms. */
export interface NoteMark {
  atMs: number;
  /** Equals `atMs` if the note has no span. */
  endMs: number;
  text: string;
  author: string;
  /** For `NoteDialog`. */
  note: LogbookEntry;
}

/**
 * Follows the notes in a period that are about some tags, about their devices, or about the whole
 * site. Call it while a component initializes. The result is newest first, and may include notes
 * shortly outside the period.
 */
export function watchNotes(
  page: AppState,
  wanted: () => { tags: readonly string[]; from: number; to: number },
): { readonly marks: readonly NoteMark[] } {
  const query = watchLogbook(page, () => {
    const { tags, from, to } = wanted();
    // The period is rounded outwards, so that a moving trend does not cause a request in each
    // frame.
    const step = 2 ** Math.ceil(Math.log2(Math.max(1_000, (to - from) / 4)));
    const period = { from: Math.floor(from / step) * step, to: Math.ceil(to / step) * step };
    return tags.length > 0 && to > from
      ? { kinds: 'note', about: tags, general: true, ...period, limit: PAGE_ENTRIES_MAX }
      : undefined;
  });
  const marks = $derived(
    (query.data?.entries ?? []).map((note) => {
      const { atUnixMs = 0n, endUnixMs = atUnixMs, text = '' } = note.content ?? {};
      return { atMs: Number(atUnixMs), endMs: Number(endUnixMs), text, author: note.author, note };
    }),
  );
  return {
    get marks() {
      return marks;
    },
  };
}
