// Words the two buttons of a switch. This module does no I/O.

import type { Labels } from './entry';
import { capitalised } from './progress';

/** The verbs that lead to the usual states. */
const VERBS = new Map([
  ['on', 'Turn on'],
  ['off', 'Turn off'],
  ['open', 'Open'],
  ['closed', 'Close'],
  ['running', 'Start'],
  ['stopped', 'Stop'],
  ['enabled', 'Enable'],
  ['disabled', 'Disable'],
  ['locked', 'Lock'],
  ['unlocked', 'Unlock'],
]);

/**
 * Returns a button's text: the name of the state if the device is in it, and otherwise the verb
 * that leads to it.
 */
export function switchText(state: 'on' | 'off', labels: Labels, isCurrent: boolean): string {
  const name = labels[state === 'on' ? 1 : 0] ?? state;
  return isCurrent ? capitalised(name) : (VERBS.get(name.toLowerCase()) ?? `Set to ${name}`);
}

/** Returns the text of the button that confirms a switch, such as "Close gate valve". */
export function confirmText(state: 'on' | 'off', labels: Labels, title: string): string {
  const name = labels[state === 'on' ? 1 : 0] ?? state;
  // A title such as "RF output" keeps its capitals.
  const object = /^\p{Lu}\p{Ll}/u.test(title)
    ? title.charAt(0).toLowerCase() + title.slice(1)
    : title;
  const verb = VERBS.get(name.toLowerCase());
  return verb ? `${verb} ${object}` : `Set ${object} to ${name}`;
}
