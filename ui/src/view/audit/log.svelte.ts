// Loads the audit log for its view. It follows new entries, and loads older ones on request.

import type { Client } from '../../api/client';
import type { ListAuditResponse } from '../../gen/labkeeper/v1/audit_pb.js';
import { Query, type Timer } from '../../state/query.svelte';
import {
  olderPageStart,
  EMPTY,
  type LoadedAudit,
  nextEntryNumber,
  withNewer,
  withOlder,
} from './loaded';

/** Number of entries in the first page. They fill eight screens and take about 100 kB. */
const FIRST_PAGE_SIZE = 200;
/** Number of entries in later pages. It is the maximum that a node returns. */
const PAGE_SIZE = 1_000;
/** Polling interval if no leader pushes entries, in ms. */
const EVERY_MS = 5_000;

export class AuditLog {
  loaded = $state.raw<LoadedAudit>(EMPTY);
  readonly newer: Query<LoadedAudit>;
  readonly older: Query<LoadedAudit>;

  /**
   * `pushed` returns the leader's latest batch. A node is queried only if that batch does not
   * continue the loaded entries.
   */
  constructor(
    client: Pick<Client, 'listAudit'>,
    timer: Timer,
    pushed: () => ListAuditResponse | undefined,
  ) {
    this.newer = new Query(
      async () => {
        const next = nextEntryNumber(this.loaded);
        const batch = pushed();
        const isContiguous = batch && (batch.entries[0]?.number ?? batch.lastNumber + 1n) <= next;
        const response = isContiguous
          ? batch
          : await client.listAudit(next, next === 0n ? FIRST_PAGE_SIZE : PAGE_SIZE);
        return (this.loaded = withNewer(this.loaded, response));
      },
      timer,
      EVERY_MS,
    );
    this.older = new Query(async () => {
      const from = olderPageStart(this.loaded, PAGE_SIZE);
      const response = await client.listAudit(from, PAGE_SIZE);
      return (this.loaded = withOlder(this.loaded, from, response));
    }, timer);
  }
}
