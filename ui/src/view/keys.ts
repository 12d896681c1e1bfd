// Which key does what. Handlers ask these tables, and the help prints them, so neither can say what the other does not. Pure.

export interface Key<Deed extends string = string> {
  deed: Deed;
  /** As `KeyboardEvent.key` says them, with `Ctrl+` before. */
  keys: readonly string[];
  /** What it does, for the help. */
  words: string;
}

export interface Keys<Deed extends string = string> {
  /** Where they count, for the help. */
  where: string;
  keys: readonly Key<Deed>[];
}

const keysOf = <Deed extends string>(where: string, keys: readonly Key<Deed>[]): Keys<Deed> => ({ where, keys });

export const EVERYWHERE = keysOf('Everywhere', [
  { deed: 'page', keys: ['0', '1', '2', '3', '4', '5', '6', '7', '8', '9'], words: 'the page with that number' },
  { deed: 'filter', keys: ['/'], words: 'filter' },
  { deed: 'segment', keys: ['g'], words: 'then a letter: the devices of that segment' },
  { deed: 'silence', keys: ['m'], words: 'silence the alarms for a minute' },
  { deed: 'past', keys: ['r'], words: 'see all pages at a past moment' },
  { deed: 'now', keys: ['n'], words: 'back to now' },
  { deed: 'help', keys: ['?'], words: 'this help' },
]);

export const ROWS = keysOf('In a table', [
  { deed: 'next', keys: ['ArrowDown', 'j'], words: 'next row' },
  { deed: 'previous', keys: ['ArrowUp', 'k'], words: 'previous row' },
  { deed: 'below', keys: ['PageDown'], words: 'a screen down' },
  { deed: 'above', keys: ['PageUp'], words: 'a screen up' },
  { deed: 'first', keys: ['Home'], words: 'first row' },
  { deed: 'last', keys: ['End'], words: 'last row' },
  { deed: 'open', keys: ['Enter'], words: 'open or set' },
  { deed: 'leave', keys: ['Escape'], words: 'choose none' },
]);

export const SETPOINT = keysOf('At a setpoint', [
  { deed: 'go on', keys: ['Enter'], words: 'type a value, then review it; never writes' },
  { deed: 'confirm', keys: ['Ctrl+Enter'], words: 'write what was reviewed' },
  { deed: 'back', keys: ['Escape'], words: 'back; what was typed stays' },
]);

export const ALARMS = keysOf('At the alarms', [
  { deed: 'acknowledge', keys: ['a'], words: 'acknowledge the open one' },
  { deed: 'acknowledge more', keys: ['A'], words: 'acknowledge those that are ticked' },
  { deed: 'shelve', keys: ['s'], words: 'say why the open one is put aside' },
]);

export const REVIEW = keysOf('Before something is done', [
  { deed: 'confirm', keys: ['Ctrl+Enter'], words: 'do what was reviewed' },
  { deed: 'back', keys: ['Escape'], words: 'leave it' },
]);

export const TRENDS = keysOf('At the trends', [
  { deed: 'pause', keys: [' '], words: 'hold the picture, or go on live' },
  { deed: 'back', keys: ['ArrowLeft'], words: 'in the picture: the cursor back' },
  { deed: 'forth', keys: ['ArrowRight'], words: 'in the picture: the cursor forth' },
  { deed: 'leave', keys: ['Escape'], words: 'in the picture: no cursor' },
]);

export const TAGS = keysOf('At the tags', [
  { deed: 'tick', keys: [' '], words: 'tick the chosen tag, as a click with Ctrl does' },
  { deed: 'trend', keys: ['t'], words: 'draw the ticked tags, or the chosen one, beside the trends' },
  { deed: 'pin', keys: ['p'], words: 'keep them above all others, or let them go' },
]);

/** A letter for each name, while there are any: its first, else another of its own, else any. */
export function lettersOf(names: readonly string[]): ReadonlyMap<string, string> {
  const free = new Set('abcdefghijklmnopqrstuvwxyz');
  const letters = new Map<string, string>();
  for (const wishesOf of [(name: string) => name.slice(0, 1), (name: string) => name, () => free]) {
    for (const name of names.filter((name) => !letters.has(name))) {
      const letter = [...wishesOf(name.toLowerCase())].find((each) => free.delete(each));
      if (letter) letters.set(name, letter);
    }
  }
  return letters;
}

/** What a key event asks for. */
export function deedOf<Deed extends string>(event: KeyboardEvent, { keys }: Keys<Deed>): Deed | undefined {
  if (event.altKey || event.metaKey) return undefined;
  const pressed = event.ctrlKey ? `Ctrl+${event.key}` : event.key;
  return keys.find((key) => key.keys.includes(pressed))?.deed;
}

/** Whether the event belongs to something that takes text. */
export function isTyping({ target }: Event): boolean {
  return target instanceof HTMLInputElement || target instanceof HTMLTextAreaElement || target instanceof HTMLSelectElement;
}

/** A key as it is printed on it. */
export function capOf(key: string): string {
  return CAPS.get(key) ?? key;
}

const CAPS = new Map([
  [' ', 'Space'],
  ['ArrowLeft', '←'],
  ['ArrowRight', '→'],
  ['ArrowDown', '↓'],
  ['ArrowUp', '↑'],
  ['Escape', 'Esc'],
  ['PageDown', 'Page ↓'],
  ['PageUp', 'Page ↑'],
]);
