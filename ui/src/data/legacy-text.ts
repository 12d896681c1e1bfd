// Reads facts from sentences, where the data and the nodes of versions 0.1 to 0.4 have no field for
// them. This is the only module of the web UI that may decide by the wording of a node's message.
// Its wordings never change. A new fact gets a typed field.

import { create } from '@bufbuild/protobuf';
import { type AuditOwnerChange, AuditOwnerChangeSchema } from '../gen/labkeeper/v1/audit_pb.js';

/** The name of a missing owner, below feature level 4 and from then on. */
const NO_OWNER = ['nobody', '(none)'];

/** Returns the change of owner in the detail of an audit entry. */
export function parseOwnerChange(detail: string): AuditOwnerChange | undefined {
  const [, from, to, epoch] = /^(\S+) -> (\S+) \(epoch (\d+)\):/.exec(detail) ?? [];
  if (!from || !to || !epoch) return undefined;

  const [, enabled, assigned = 0] = /again after (\d+) ms: assigned \+(\d+)/.exec(detail) ?? [];
  return create(AuditOwnerChangeSchema, {
    from: NO_OWNER.includes(from) ? '' : from,
    to: NO_OWNER.includes(to) ? '' : to,
    epoch: BigInt(epoch),
    assignedMs: BigInt(assigned),
    ...(enabled && { enabledMs: BigInt(enabled) }),
  });
}

/** Splits the reason of a start, "run 3: new sample", into the run's number and the user's text. */
export function splitRunReason(stored: string): { run: string; reason: string } {
  const [, run = '', reason = ''] = /^run (\d+)(?:: ([^]*))?$/.exec(stored) ?? [];
  return run ? { run, reason } : { run, reason: stored };
}

/** Checks whether the detail of a start or a stop has only the two values of the tag `running`. */
export function isBareChange(detail: string): boolean {
  return detail.includes(' -> ');
}

/** Checks whether the reason of a supervisor's exit says that it gave up on its tasks. */
export function saysGaveUp(reason: string): boolean {
  return reason.includes(' gave up: ');
}
