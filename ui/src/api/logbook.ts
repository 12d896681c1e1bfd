// The logbook's HTTP calls.

import type { MessageInitShape } from '@bufbuild/protobuf';
import {
  AddNoteRequestSchema,
  EditNoteRequestSchema,
  ListLogbookResponseSchema,
  type LogbookEntry,
  NoteResponseSchema,
} from '../gen/labkeeper/v1/logbook_pb.js';
import type { Client } from './client';
import { Refusal } from './nodes';

/** How long a node may search a full logbook, in ms. */
const SEARCH_MS_MAX = 5_000;

/** Selects entries. Times are UTC, in whole ms. The names are those of the route's parameters. */
export interface LogbookFilter {
  kinds?: string;
  about?: readonly string[];
  /** Whether `about` also selects the notes that name no tag or device. */
  general?: boolean;
  search?: string;
  from?: number | undefined;
  to?: number | undefined;
  written_after?: number | undefined;
  pinned?: boolean;
  /** The size of a page. */
  limit?: number;
}

export interface LogbookList {
  /** Newest first. */
  entries: readonly LogbookEntry[];
  hasMore: boolean;
  /** Whether the node's audit archive has a gap, so that reasons and comments may be missing. */
  hasAuditGap: boolean;
  /** The site time up to which the list is complete (UTC, ms). */
  timeMs: number;
}

export class LogbookApi {
  constructor(private readonly client: Pick<Client, 'call' | 'post'>) {}

  /** Returns up to `pages` pages of entries, and more where a page ends within a restore. */
  async list(filter: LogbookFilter, pages = 1): Promise<LogbookList> {
    const params = new URLSearchParams(
      Object.entries(filter).flatMap(([name, value]) =>
        value === undefined ? [] : [[name, `${value}`]],
      ),
    );
    const list = { entries: [] as LogbookEntry[], hasMore: true, hasAuditGap: false, timeMs: 0 };
    // A node ends a page early after a long search of the audit archive.
    const isSearching = () =>
      Boolean(params.get('search') || filter.from || filter.to) && list.entries.length === 0;
    // A restore is shown with the number of its commands, so all of them must be loaded. Its start
    // precedes them in the audit log.
    let restores: bigint[] = [];
    const isWithinRestore = () => {
      const oldest = list.entries.findLast(({ kind }) => kind !== 'note')?.number ?? 0n;
      return restores.some((start) => start + 1n < oldest);
    };
    for (
      let fetched = 0;
      list.hasMore && (fetched < pages || isSearching() || isWithinRestore());
      fetched++
    ) {
      const call = {
        method: 'GET',
        path: `api/v1/logbook?${params}`,
        waitMs: SEARCH_MS_MAX,
      } as const;
      const page = await this.client
        .call(ListLogbookResponseSchema, call)
        .catch((error: unknown) => {
          // A node of an earlier version has no logbook, so its site has no notes.
          if (!(error instanceof Refusal && error.status === 404)) throw error;
        });
      list.entries.push(...(page?.entries ?? []));
      if (fetched < pages) restores = list.entries.map(({ restore }) => restore).filter(Boolean);
      list.hasMore = Boolean(page?.nextPageToken);
      list.hasAuditGap ||= Boolean(page?.hasAuditGap);
      list.timeMs ||= Number(page?.timeUnixMs ?? 0);
      params.set('page_token', page?.nextPageToken ?? '');
    }
    return list;
  }

  add = (request: MessageInitShape<typeof AddNoteRequestSchema>) =>
    this.client.post(AddNoteRequestSchema, NoteResponseSchema, 'api/v1/logbook/add', request);

  edit = (request: MessageInitShape<typeof EditNoteRequestSchema>) =>
    this.client.post(EditNoteRequestSchema, NoteResponseSchema, 'api/v1/logbook/edit', request);
}
