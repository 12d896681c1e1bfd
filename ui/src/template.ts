// What the bundle has in place of a name for each piece of markup: see `scripts/templates.ts`.

// @ts-expect-error What compiled components import has no types.
import { from_html } from 'svelte/internal/client';

/** By Svelte's flags, then by the markup. */
const parsed: Map<string, () => Node>[] = [];

/** A copy of the markup, which is parsed once. */
export function template(markup: string, flags = 0): Node {
  const known = (parsed[flags] ??= new Map());
  const copy: () => Node = known.get(markup) ?? from_html(markup, flags);
  known.set(markup, copy);
  return copy();
}
