// Commands that were confirmed together say so at the end of their reasons: "warm up [set 3fa9c1d2, 1 of 3]". So they are one group wherever the
// audit is read, under its hashes, and a member that was never sent is missed. Pure.

export interface Member {
  /** "set 3fa9c1d2". */
  set: string;
  /** "1 of 3". */
  place: string;
}

/** What the member at `at`, from 0, adds to its reason; `id` is a UUID of the set. One command alone is no set. */
export function labelOf(id: string, at: number, count: number): string {
  return count > 1 ? `[set ${id.slice(-8)}, ${at + 1} of ${count}]` : '';
}

export function memberOf(reason: string): Member | undefined {
  const [, set, place] = /\[(set [\da-f]{8}), (\d+ of \d+)\]$/.exec(reason) ?? [];
  return set && place ? { set, place } : undefined;
}
