// Decides which operations are offered here. A phone writes to devices only if the site allows it,
// because a tap can be accidental.

import { MediaQuery } from 'svelte/reactivity';
import type { AppState } from '../../state/page.svelte';

/**
 * A phone's shorter side is under 500 pixels. A desktop window at 200 % zoom can be as short, so
 * height counts only on a touch screen.
 */
export const phone = new MediaQuery(
  '(max-width: 499px), (max-height: 499px) and (pointer: coarse)',
);

/**
 * Checks whether devices can be written here. Acknowledging, shelving, pausing, stopping and
 * writing a note need only `page.isOperable`.
 */
export function canOperate(page: AppState): boolean {
  return page.isOperable && (!phone.current || page.config.site?.phoneWrites === true);
}

/** Checks whether nodes and tasks can be managed here. They never can on a phone. */
export function canAdminister(page: AppState): boolean {
  return page.isOperable && !phone.current;
}
