// What happened while nobody looked: after the last log entry that this browser showed.
//
//   painted, at most KEEP_MS ago --> the mark moves on
//   painted again after AWAY_MS  --> what lies behind the old mark was missed, and is asked for
//
// A browser paints no page that is hidden, so what is painted was shown.

import type { Client } from '../api/client';
import type { Browser } from '../browser';
import type { AlarmJournalEntry } from '../gen/labkeeper/v1/alarm_pb.js';
import type { AuditEntry } from '../gen/labkeeper/v1/audit_pb.js';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import { Asked, type Timer } from './asked.svelte';
import type { Log } from './log.svelte';
import type { Part } from './part';

/** How often the mark moves, in ms: what is told again is at most so old. */
const KEEP_MS = 10_000;
/** Whoever is back sooner has not left, in ms. */
const AWAY_MS = 60_000;
/** Most entries of each list that are asked for: a busy week, and half a megabyte at most. */
const ENTRIES_MAX = 1_000;

export interface Missed {
  /** Oldest first. */
  audit: readonly AuditEntry[];
  /** Newest first. */
  alarms: readonly AlarmJournalEntry[];
  /** Whether there was more than is listed. */
  isCut: boolean;
}

/** How far the log was shown. */
interface Mark {
  /** Number of the latest entry of the audit. */
  entry: string;
  /** UTC at the site. */
  ms: number;
}

export class Absence implements Part {
  /** Since when, UTC at the site in ms; 0 if nobody was away. */
  sinceMs = $state.raw(0);
  missed = $state.raw<Asked<Missed>>();

  private triedMs = 0;

  constructor(
    private readonly client: Client,
    private readonly timer: Timer,
    private readonly browser: Pick<Browser, 'recall' | 'keep' | 'nextFrame'>,
    private readonly log: Pick<Log, 'last'>,
  ) {}

  /** The leader tells of the cluster each second: a good moment to look whether the mark should move. */
  hear({ kind }: LiveResponse): void {
    // Until it is told how far the log is, the mark stays, and so does what lies behind it.
    if (kind.case !== 'cluster' || this.log.last === 0n || this.timer.siteMs() - this.triedMs < KEEP_MS) return;
    this.triedMs = this.timer.siteMs();
    this.browser.nextFrame(() => this.move());
  }

  private move(): void {
    const ms = this.timer.siteMs();
    const before = markOf(this.browser.recall('shown'));
    if (before && ms - before.ms > AWAY_MS) this.lookBack(before);
    this.browser.keep('shown', JSON.stringify({ entry: String(this.log.last), ms } satisfies Mark));
  }

  private lookBack({ entry, ms }: Mark): void {
    const ask = async () => {
      const from = BigInt(entry) + 1n;
      const [audit, alarms] = await Promise.all([this.client.listAudit(from, ENTRIES_MAX), this.client.listAlarmJournal(ENTRIES_MAX, 0n)]);
      const later = alarms.filter(({ timeUnixNs }) => Number(timeUnixNs / 1_000_000n) > ms);
      const isCut = audit.entries.length === ENTRIES_MAX || later.length === ENTRIES_MAX;
      return { audit: audit.entries, alarms: later, isCut };
    };
    this.sinceMs = ms;
    this.missed = new Asked(ask, this.timer);
    this.missed.start();
  }
}

function markOf(text: string | undefined): Mark | undefined {
  try {
    const mark = JSON.parse(text ?? 'null') as Partial<Mark> | null;
    return mark && /^\d+$/.test(String(mark.entry)) && Number.isFinite(mark.ms) ? (mark as Mark) : undefined;
  } catch {
    return undefined;
  }
}
