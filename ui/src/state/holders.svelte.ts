// The list of control locks. All components share one query, which runs only while one of them
// shows the list.

import type { ListControlResponse } from '../gen/labkeeper/v1/control_pb.js';
import { Query, type Timer } from './query.svelte';
import type { AuditFeed } from './audit-feed.svelte';
import type { StatePart } from './part';

/**
 * Polling interval, in ms. Polling picks up renewals; other changes are pushed at once through the
 * audit log.
 */
const EVERY_MS = 10_000;

export class ControlHolders implements StatePart {
  readonly query: Query<ListControlResponse>;

  private subscribers = 0;
  private lastControlEntry = 0n;
  private stop = () => {};

  constructor(
    list: () => Promise<ListControlResponse>,
    timer: Timer,
    private readonly log: Pick<AuditFeed, 'lastControlEntry'>,
  ) {
    this.query = new Query(list, timer, EVERY_MS);
  }

  /** Registers a view that shows the list, until the returned function is called. */
  subscribe(): () => void {
    if (this.subscribers++ === 0) {
      // The list is stale, because it was not kept up to date.
      this.query.data = undefined;
      this.stop = this.query.start();
    }
    return () => {
      if (--this.subscribers === 0) this.stop();
    };
  }

  handle(): void {
    if (this.subscribers > 0 && this.lastControlEntry !== this.log.lastControlEntry)
      this.query.start();
    this.lastControlEntry = this.log.lastControlEntry;
  }
}
