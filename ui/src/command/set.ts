// Marks commands that were confirmed together with a suffix on their reasons: "warm up [set
// 3fa9c1d2, 1 of 3]". The audit log's hashes cover the suffix, so any reader can group the commands
// and detect one that was never sent. This module does no I/O.

export interface Member {
  /** "set 3fa9c1d2". */
  set: string;
  /** "1 of 3". */
  position: string;
}

/**
 * Returns the suffix for the member at index `at`. `id` is the set's UUID. A single command gets no
 * suffix.
 */
export function labelOf(id: string, at: number, count: number): string {
  return count > 1 ? `[set ${id.slice(-8)}, ${at + 1} of ${count}]` : '';
}

export function memberOf(reason: string): Member | undefined {
  const [, set, position] = /\[(set [\da-f]{8}), (\d+ of \d+)\]$/.exec(reason) ?? [];
  return set && position ? { set, position } : undefined;
}
