// Keyboard shortcuts. The handlers and the help use the same tables, so they cannot disagree. This
// module does no I/O.

export interface Key<Action extends string = string> {
  action: Action;
  /** Values of `KeyboardEvent.key`, optionally prefixed with `Ctrl+`. */
  keys: readonly string[];
  /** The description in the help. */
  help: string;
}

export interface Keys<Action extends string = string> {
  /** The heading in the help. */
  heading: string;
  keys: readonly Key<Action>[];
}

const keysOf = <Action extends string>(
  heading: string,
  keys: readonly Key<Action>[],
): Keys<Action> => ({ heading, keys });

export const EVERYWHERE = keysOf('Everywhere', [
  {
    action: 'page',
    keys: ['0', '1', '2', '3', '4', '5', '6', '7', '8', '9'],
    help: 'go to a page',
  },
  { action: 'filter', keys: ['/'], help: 'filter' },
  { action: 'segment', keys: ['g'], help: 'then a letter: the devices of that segment' },
  { action: 'silence', keys: ['m'], help: 'silence the alarms for a minute' },
  { action: 'past', keys: ['r'], help: 'see all pages at a past time' },
  { action: 'now', keys: ['n'], help: 'back to now' },
  { action: 'help', keys: ['?'], help: 'this help' },
]);

export const ROWS = keysOf('In a table', [
  { action: 'next', keys: ['ArrowDown', 'j'], help: 'next row' },
  { action: 'previous', keys: ['ArrowUp', 'k'], help: 'previous row' },
  { action: 'below', keys: ['PageDown'], help: 'a screen down' },
  { action: 'above', keys: ['PageUp'], help: 'a screen up' },
  { action: 'first', keys: ['Home'], help: 'first row' },
  { action: 'last', keys: ['End'], help: 'last row' },
  { action: 'open', keys: ['Enter'], help: 'open or set' },
  { action: 'leave', keys: ['Escape'], help: 'clear the selection' },
]);

export const SETPOINT = keysOf('Setpoints', [
  { action: 'go on', keys: ['Enter'], help: 'type a value, then review it; never writes' },
  { action: 'confirm', keys: ['Ctrl+Enter'], help: 'write the reviewed value' },
  { action: 'back', keys: ['Escape'], help: 'back; keeps the input' },
]);

export const ALARMS = keysOf('Alarms', [
  { action: 'acknowledge', keys: ['a'], help: 'acknowledge the open alarm' },
  { action: 'acknowledge more', keys: ['A'], help: 'acknowledge the ticked alarms' },
  { action: 'shelve', keys: ['s'], help: 'shelve the open alarm' },
]);

export const REVIEW = keysOf('Confirmations', [
  { action: 'confirm', keys: ['Ctrl+Enter'], help: 'confirm' },
  { action: 'back', keys: ['Escape'], help: 'cancel' },
]);

export const TRENDS = keysOf('Trends', [
  { action: 'pause', keys: [' '], help: 'pause or resume' },
  { action: 'back', keys: ['ArrowLeft'], help: 'in the plot: move the cursor back' },
  { action: 'forth', keys: ['ArrowRight'], help: 'in the plot: move the cursor forward' },
  { action: 'leave', keys: ['Escape'], help: 'in the plot: hide the cursor' },
  { action: 'zoom in', keys: ['+'], help: 'in the plot: zoom in' },
  { action: 'zoom out', keys: ['-'], help: 'in the plot: zoom out' },
  { action: 'earlier', keys: ['PageUp'], help: 'in the plot: show earlier times' },
  { action: 'later', keys: ['PageDown'], help: 'in the plot: show later times' },
  { action: 'reset', keys: ['Home'], help: 'in the plot: reset the zoom' },
]);

export const VALUE_AXIS = keysOf('On a value axis', [
  { action: 'zoom in', keys: ['+'], help: 'zoom in' },
  { action: 'zoom out', keys: ['-'], help: 'zoom out' },
  { action: 'up', keys: ['ArrowUp'], help: 'show higher values' },
  { action: 'down', keys: ['ArrowDown'], help: 'show lower values' },
  { action: 'reset', keys: ['Home'], help: 'reset the range' },
]);

export const EDITOR = keysOf('Editing a screen', [
  { action: 'undo', keys: ['Ctrl+z'], help: 'undo' },
  { action: 'redo', keys: ['Ctrl+y', 'Ctrl+Z'], help: 'redo' },
  { action: 'save', keys: ['Ctrl+s'], help: 'save' },
]);

export const TAGS = keysOf('Tags', [
  { action: 'tick', keys: [' '], help: 'tick the selected tag, like Ctrl+click' },
  { action: 'trend', keys: ['t'], help: 'add the ticked or selected tags to the trends' },
  { action: 'pin', keys: ['p'], help: 'pin or unpin them' },
]);

/**
 * Assigns a unique letter to each name while letters remain: its first letter, else another of its
 * letters, else any.
 */
export function shortcutLetters(names: readonly string[]): ReadonlyMap<string, string> {
  const free = new Set('abcdefghijklmnopqrstuvwxyz');
  const letters = new Map<string, string>();
  for (const candidatesOf of [
    (name: string) => name.slice(0, 1),
    (name: string) => name,
    () => free,
  ]) {
    for (const name of names.filter((name) => !letters.has(name))) {
      const letter = [...candidatesOf(name.toLowerCase())].find((each) => free.delete(each));
      if (letter) letters.set(name, letter);
    }
  }
  return letters;
}

/** Returns the action for a key event, if there is one. */
export function actionOf<Action extends string>(
  event: KeyboardEvent,
  { keys }: Keys<Action>,
): Action | undefined {
  if (event.altKey || event.metaKey) return undefined;
  const pressed = event.ctrlKey ? `Ctrl+${event.key}` : event.key;
  return keys.find((key) => key.keys.includes(pressed))?.action;
}

/** Checks whether the event's target accepts text. */
export function isTyping({ target }: Event): boolean {
  return (
    target instanceof HTMLInputElement ||
    target instanceof HTMLTextAreaElement ||
    target instanceof HTMLSelectElement
  );
}

/** Returns the label on a key. */
export function keyLabel(key: string): string {
  return KEY_LABELS.get(key) ?? key;
}

const KEY_LABELS = new Map([
  [' ', 'Space'],
  ['ArrowLeft', '←'],
  ['ArrowRight', '→'],
  ['ArrowDown', '↓'],
  ['ArrowUp', '↑'],
  ['Escape', 'Esc'],
  ['PageDown', 'Page ↓'],
  ['PageUp', 'Page ↑'],
]);
