// Kiosk mode for wall displays. It rotates through the pages that have a tab on a phone. This
// module does no I/O.

import type { PageEntry } from './pages';

/** How long each page is shown, in ms. This is long enough to read eight alarms. */
export const ROTATE_MS = 20_000;

/**
 * Returns the name of the page after `current`, skipping rarely used pages. The start screen is the
 * page with the empty name.
 */
export function nextPage(
  pages: readonly PageEntry[],
  current: PageEntry,
  hasStartScreen: boolean,
): string {
  const names = pages
    .filter(({ isSecondary, name }) => !isSecondary && name !== 'screens')
    .map(({ name }) => name);
  return names[names.indexOf(current.name) + 1] ?? (hasStartScreen ? '' : (names[0] ?? ''));
}
