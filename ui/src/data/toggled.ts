/** Removes the names from the list if it contains all of them, and otherwise adds them. */
export function toggled(list: readonly string[], names: readonly string[]): string[] {
  return names.every((name) => list.includes(name))
    ? list.filter((name) => !names.includes(name))
    : [...new Set([...list, ...names])];
}
