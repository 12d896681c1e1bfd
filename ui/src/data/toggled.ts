/** A list without some names if it has them all, else with them. */
export function toggled(list: readonly string[], names: readonly string[]): string[] {
  return names.every((name) => list.includes(name)) ? list.filter((name) => !names.includes(name)) : [...new Set([...list, ...names])];
}
