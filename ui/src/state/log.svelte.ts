// What is done at the site, as the leader tells it from the audit: who shows what that may have changed asks for it again.

import type { ListAuditResponse } from '../gen/labkeeper/v1/audit_pb.js';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import type { Sockets } from '../live/sockets';
import type { Part } from './part';

/** What bears on whether somebody may drive a device, in the words of the audit. */
const PERMISSIONS = new Set(['control', 'interlock', 'hold', 'select', 'quarantine', 'ownership', 'site', 'drain']);

export class Log implements Part {
  /** What this leader told last. */
  told = $state.raw<ListAuditResponse>();
  /** Number of the latest entry. */
  last = $state.raw(0n);
  /** Number of the latest entry that bears on who may drive what: reading it makes an effect run again whenever there is another. */
  permission = $state.raw(0n);

  constructor(private readonly sockets: Pick<Sockets, 'auditFrom' | 'repeat'>) {}

  /** The next leader goes on where the last one ended. */
  begin(): void {
    this.told = undefined;
    if (this.last > 0n) this.sockets.repeat();
  }

  hear({ kind }: LiveResponse): void {
    if (kind.case !== 'audit') return;
    this.told = kind.value;
    const { entries, lastNumber } = kind.value;
    // What was on its way when another was asked comes twice.
    const news = entries.filter(({ number }) => number > this.last);
    this.permission = news.findLast(({ action }) => PERMISSIONS.has(action))?.number ?? this.permission;
    this.last = news.at(-1)?.number ?? (entries.length === 0 ? lastNumber : this.last);
    this.sockets.auditFrom = this.last + 1n;
  }
}
