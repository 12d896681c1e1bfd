// Finds the events that the user missed: those after the last audit entry that this browser
// displayed.
//
//   painted, at most BOOKMARK_MS ago --> the bookmark advances
//   painted again after ABSENCE_MS   --> the entries after the old bookmark were missed, and are fetched
//
// A browser does not paint a hidden tab, so a paint means that the UI was visible.

import type { Client } from '../api/client';
import type { Browser } from '../browser';
import type { AlarmJournalEntry } from '../gen/labkeeper/v1/alarm_pb.js';
import type { AuditEntry } from '../gen/labkeeper/v1/audit_pb.js';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import { Query, type Timer } from './query.svelte';
import type { AuditFeed } from './audit-feed.svelte';
import type { StatePart } from './part';

/**
 * How often the bookmark advances, in ms. Events from at most this period are reported as missed
 * although they were shown.
 */
const BOOKMARK_MS = 10_000;
/** Shorter absences are ignored, in ms. */
const ABSENCE_MS = 60_000;
/**
 * Maximum number of entries to fetch from each list. This covers a busy week, and takes at most
 * half a megabyte.
 */
const ENTRIES_MAX = 1_000;
/** The audit actions that are also fetched beyond the first `ENTRIES_MAX` entries. */
const CHANGE_ACTIONS = ['limit', 'parameter'];

export interface Missed {
  /** Oldest first. */
  audit: readonly AuditEntry[];
  /** Newest first. */
  alarms: readonly AlarmJournalEntry[];
  /** Whether there were more entries than are listed. */
  isTruncated: boolean;
}

/** The position up to which the audit log was shown. */
interface Bookmark {
  /** Number of the latest audit entry. */
  entry: string;
  /** UTC at the site. */
  ms: number;
}

export class Absence implements StatePart {
  /** Start of the absence in site time (UTC, ms), or 0 if there was none. */
  sinceMs = $state.raw(0);
  missed = $state.raw<Query<Missed>>();

  /** The site time of the last request for a frame (UTC, ms). */
  private triedMs = 0;

  constructor(
    private readonly client: Client,
    private readonly timer: Timer,
    private readonly browser: Pick<Browser, 'load' | 'save' | 'nextFrame'>,
    private readonly log: Pick<AuditFeed, 'last'>,
  ) {}

  /**
   * Uses the leader's cluster status, which arrives every second, as the trigger to advance the
   * bookmark.
   */
  handle({ kind }: LiveResponse): void {
    // The bookmark does not advance until the position of the audit log is known.
    if (
      kind.case !== 'cluster' ||
      this.log.last === 0n ||
      this.timer.siteMs() - this.triedMs < BOOKMARK_MS
    )
      return;

    this.triedMs = this.timer.siteMs();
    this.browser.nextFrame(() => this.advance());
  }

  private advance(): void {
    const ms = this.timer.siteMs();
    const before = parseBookmark(this.browser.load('shown'));
    if (before && ms - before.ms > ABSENCE_MS) this.fetchMissed(before);

    const bookmark: Bookmark = { entry: String(this.log.last), ms };
    this.browser.save('shown', JSON.stringify(bookmark));
  }

  private fetchMissed({ entry, ms }: Bookmark): void {
    const fetchData = async () => {
      const from = BigInt(entry) + 1n;
      const [audit, alarms] = await Promise.all([
        this.client.listAudit(from, ENTRIES_MAX),
        this.client.listAlarmJournal(ENTRIES_MAX, 0n),
      ]);
      const missedAlarms = alarms.filter(({ timeUnixNs }) => Number(timeUnixNs / 1_000_000n) > ms);
      const isTruncated =
        audit.entries.length === ENTRIES_MAX || missedAlarms.length === ENTRIES_MAX;

      // A busy program must not push a changed limit out of the list.
      const lastOfFullList = audit.entries[ENTRIES_MAX - 1];
      const changes =
        lastOfFullList &&
        (await this.client.listAudit(lastOfFullList.number + 1n, ENTRIES_MAX, {
          actions: CHANGE_ACTIONS,
        }));
      return {
        audit: [...audit.entries, ...(changes?.entries ?? [])],
        alarms: missedAlarms,
        isTruncated,
      };
    };

    this.sinceMs = ms;
    this.missed = new Query(fetchData, this.timer);
    this.missed.start();
  }
}

function parseBookmark(text: string | undefined): Bookmark | undefined {
  try {
    const bookmark = JSON.parse(text ?? 'null') as Partial<Bookmark> | null;
    return bookmark && /^\d+$/.test(String(bookmark.entry)) && Number.isFinite(bookmark.ms)
      ? (bookmark as Bookmark)
      : undefined;
  } catch {
    return undefined;
  }
}
