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
