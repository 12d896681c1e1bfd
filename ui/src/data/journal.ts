// Reads the alarm journal incrementally, and caches the entries.

import type { AlarmJournalEntry } from '../gen/labkeeper/v1/alarm_pb.js';

type FetchPage = (limit: number, before: bigint) => Promise<readonly AlarmJournalEntry[]>;

/**
 * Page sizes. The first page usually covers the entries since the last read. Later pages are as
 * large as a node allows.
 */
const FIRST_PAGE = 20;
const NEXT_PAGE = 1_000;

export const timeOf = ({ timeUnixNs }: Pick<AlarmJournalEntry, 'timeUnixNs'>): number =>
  Number(timeUnixNs / 1_000_000n);

export class Journal {
  /** Newest first, without gaps. */
  private entries: readonly AlarmJournalEntry[] = [];
  /** Whether the cache reaches the oldest retained entry. */
  private isComplete = false;

  constructor(private readonly fetchPage: FetchPage) {}

  /**
   * Returns at least all entries since `fromMs` (UTC), newest first. Fetches only entries that are
   * not cached.
   */
  async read(fromMs: number): Promise<readonly AlarmJournalEntry[]> {
    let fresh = await this.fetchPage(FIRST_PAGE, 0n);
    const newest = this.entries[0]?.number ?? 0n;
    // If the entry numbers have decreased, the journal belongs to another site or was reset.
    if ((fresh[0]?.number ?? 0n) < newest) [this.entries, this.isComplete] = [[], false];
    for (
      let oldest = fresh.at(-1);
      this.entries.length > 0 && oldest && oldest.number > newest + 1n;
      oldest = fresh.at(-1)
    ) {
      const more = await this.fetchPage(NEXT_PAGE, oldest.number);
      if (more.length === 0) break;
      fresh = [...fresh, ...more];
    }
    const known = this.entries[0]?.number ?? 0n;
    let entries = [...fresh.filter(({ number }) => number > known), ...this.entries];
    for (
      let last = entries.at(-1);
      !this.isComplete && last && timeOf(last) >= fromMs;
      last = entries.at(-1)
    ) {
      const more = await this.fetchPage(NEXT_PAGE, last.number);
      this.isComplete = more.length < NEXT_PAGE;
      entries = [...entries, ...more];
    }
    this.entries = entries;
    return entries;
  }
}
