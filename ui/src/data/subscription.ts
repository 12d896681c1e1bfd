// Computes the tag subscription from the selectors of all views. Selectors are globs over
// segment/device/tag. This module does no I/O.

export const EVERYTHING: readonly string[] = ['**'];
/**
 * An empty list selects everything, so this selector is used to select nothing. No name begins with
 * a hyphen.
 */
export const NOTHING: readonly string[] = ['-'];
/** Maximum number of selectors that a node accepts. */
const SELECTORS_MAX = 64;

/**
 * Returns the selectors for the fast rate while everything is subscribed: tags that a view names,
 * and tags on screen.
 */
export function fastSelectors(
  requests: Iterable<readonly string[]>,
  onScreen: readonly string[],
): readonly string[] {
  const named = [...requests].flat().filter((selector) => !EVERYTHING.includes(selector));
  return [...new Set([...named.sort(), ...onScreen])].slice(0, SELECTORS_MAX);
}

/**
 * Returns the union of the views' selectors, sorted so that the order of the views does not matter.
 */
export function mergeSelectors(requests: Iterable<readonly string[]>): readonly string[] {
  const all = [...new Set([...requests].flat())].sort();
  if (all.length > SELECTORS_MAX || EVERYTHING.some((selector) => all.includes(selector)))
    return EVERYTHING;
  return all.length === 0 ? NOTHING : all;
}
