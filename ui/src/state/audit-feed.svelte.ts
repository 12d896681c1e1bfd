// Follows the audit entries that the leader pushes. Views use them as a signal to refetch data that
// may have changed.

import type { ListAuditResponse } from '../gen/labkeeper/v1/audit_pb.js';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import type { Sockets } from '../live/sockets';
import type { StatePart } from './part';

/** The audit actions that affect who may control a device. */
const CONTROL_ACTIONS = new Set([
  'control',
  'interlock',
  'hold',
  'select',
  'quarantine',
  'ownership',
  'site',
  'drain',
]);

export class AuditFeed implements StatePart {
  /** The latest batch from the current leader. */
  batch = $state.raw<ListAuditResponse>();
  /** Number of the latest entry. */
  last = $state.raw(0n);
  /**
   * Number of the latest entry that affects who may control a device. An effect that reads it
   * reruns on each such entry.
   */
  lastControlEntry = $state.raw(0n);

  constructor(private readonly sockets: Pick<Sockets, 'auditFrom' | 'resubscribe'>) {}

  /** Resumes at the new leader from the last entry received. */
  onStreamStart(): void {
    this.batch = undefined;
    if (this.last > 0n) this.sockets.resubscribe();
  }

  handle({ kind }: LiveResponse): void {
    if (kind.case !== 'audit') return;
    this.batch = kind.value;
    const { entries, lastNumber } = kind.value;
    // Entries that were in flight during a resubscription arrive twice.
    const fresh = entries.filter(({ number }) => number > this.last);
    this.lastControlEntry =
      fresh.findLast(({ action }) => CONTROL_ACTIONS.has(action))?.number ?? this.lastControlEntry;
    this.last = fresh.at(-1)?.number ?? (entries.length === 0 ? lastNumber : this.last);
    this.sockets.auditFrom = this.last + 1n;
  }
}
