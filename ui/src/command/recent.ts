// Maintains the list of recent commands, newest first and without duplicates, from a node's list
// and live updates.

import type { Command } from '../gen/labkeeper/v1/command_pb.js';
import { later } from './progress';

/** Returns the list with a command update applied. At most `max` commands are kept. */
export function withUpdate(list: readonly Command[], command: Command, max: number): Command[] {
  const known = list.find(({ id }) => id === command.id);
  if (known) return list.map((each) => (each === known ? later(known, command) : each));
  return [command, ...list].slice(0, max);
}

/** Merges a node's list with the live updates received meanwhile. */
export function mergeCommands(
  list: readonly Command[],
  updates: readonly Command[],
  max: number,
): Command[] {
  const known = new Map(updates.map((command) => [command.id, command]));
  const merged = list.map((command) => later(known.get(command.id), command));
  const missing = updates.filter(({ id }) => !list.some((command) => command.id === id));
  return [...merged, ...missing].sort((a, b) => startOf(b) - startOf(a)).slice(0, max);
}

/** Returns the time of a command's first step (UTC, ms), or 0 if it has no steps. */
export function startOf({ steps }: Command): number {
  return steps.length === 0
    ? 0
    : Math.min(...steps.map(({ timeUnixNs }) => Number(timeUnixNs / 1_000_000n)));
}
