// The audit as a view shows it: it follows what is new, and goes back when it is told to.

import type { Client } from '../../api/client';
import type { ListAuditResponse } from '../../gen/labkeeper/v1/audit_pb.js';
import { Asked, type Timer } from '../../state/asked.svelte';
import { earlierOf, EMPTY, type Ledger, nextOf, withNewer, withOlder } from './ledger';

/** Entries at first: eight screens, some 100 kB. */
const FIRST = 200;
/** Entries of a later answer, the most that a node gives. */
const PAGE = 1_000;
/** Pause between looks for what is new, in ms, where no leader tells of it. */
const EVERY_MS = 5_000;

export class AuditLog {
  ledger = $state.raw<Ledger>(EMPTY);
  readonly newer: Asked<Ledger>;
  readonly older: Asked<Ledger>;

  /** `told` is what the leader said last of the audit: a node is asked only where that does not go on from what is here. */
  constructor(client: Pick<Client, 'listAudit'>, timer: Timer, told: () => ListAuditResponse | undefined) {
    this.newer = new Asked(
      async () => {
        const next = nextOf(this.ledger);
        const heard = told();
        const goesOn = heard && (heard.entries[0]?.number ?? heard.lastNumber + 1n) <= next;
        const answer = goesOn ? heard : await client.listAudit(next, next === 0n ? FIRST : PAGE);
        return (this.ledger = withNewer(this.ledger, answer));
      },
      timer,
      EVERY_MS,
    );
    this.older = new Asked(async () => {
      const from = earlierOf(this.ledger, PAGE);
      const answer = await client.listAudit(from, PAGE);
      return (this.ledger = withOlder(this.ledger, from, answer));
    }, timer);
  }
}
