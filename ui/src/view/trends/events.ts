// Fetches the commands to some tags, and the takeovers of their segments, from the audit log.

import type { Client } from '../../api/client';
import {
  commandOf,
  COMMAND_ACTIONS,
  ENTRIES_MAX,
  TAKEOVER_ACTIONS,
  completeSince,
} from '../../data/from-audit';
import type { Span } from '../../data/series';

export async function fetchEvents(
  client: Pick<Client, 'listAudit'>,
  tags: readonly string[],
  { from, to }: Span,
) {
  const [since, until] = [Math.floor(from), Math.ceil(to)];
  const [commands, moves] = await Promise.all([
    client.listAudit(0n, ENTRIES_MAX, { actions: COMMAND_ACTIONS, targets: tags, since, until }),
    // A takeover that starts in the span is audited when it completes, which may be any time later.
    client.listAudit(0n, ENTRIES_MAX, {
      actions: TAKEOVER_ACTIONS,
      targets: tags.map((tag) => tag.split('/')[0] ?? ''),
      since,
    }),
  ]);
  return {
    commands: commands.entries.map(commandOf),
    isPartial: commands.partial,
    moves: moves.entries,
    completeSinceMs: Math.max(completeSince(commands), completeSince(moves)),
  };
}
