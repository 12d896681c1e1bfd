// Discovers the pages. Each is a folder with a `View.svelte`, which exports its title and shortcut.
// `sections.ts` gives each its place in the navigation.

import type { Component } from 'svelte';
import type { AppState } from '../state/page.svelte';
import type { Keys } from './keys';

/** What a `View.svelte` exports from its module. */
interface Module {
  default: Component<{ page: AppState }>;
  title: string;
  /** Its shortcut digit. The help and a kiosk list the pages in keyboard order, with 0 last. */
  digit?: number;
  /** The place of a page without a digit: 1.5 is between the pages 1 and 2. */
  order?: number;
  /** Whether it goes behind "More" on a phone. */
  isSecondary?: boolean;
  /** Whether it lists alarms itself, and so needs no alarm line. */
  listsAlarms?: boolean;
  /**
   * Replay support: `own` if it shows past times itself, `none` if it is not recorded. By default
   * it is rendered with the replay state.
   */
  replay?: 'own' | 'none';
  /**
   * `viewers` also shows the page on the read-only port. `users` requires a login. By default, only
   * the read-only port hides it.
   */
  audience?: 'viewers' | 'users';
  /** Its own shortcuts, for the help. */
  keys?: readonly Keys[];
}

export interface PageEntry extends Module {
  /** The folder's name, which is also the page's path in the URL. */
  name: string;
  /**
   * The component for replay: a `ReplayView.svelte` beside the view if only part of the page is
   * recorded, otherwise the view itself.
   */
  ReplayView: Module['default'];
}

const views = import.meta.glob<Module>('./*/View.svelte', { eager: true });
const replayViews = import.meta.glob<Module['default']>('./*/ReplayView.svelte', {
  eager: true,
  import: 'default',
});

/** By default, a page without a digit follows the pages for daily work. */
const orderOf = ({ digit, order = 6.5 }: Module) => (digit === undefined ? order : digit || 10);

const PAGES: readonly PageEntry[] = Object.entries(views)
  .map(([path, module]) => ({
    ...module,
    name: path.split('/')[1] ?? '',
    ReplayView: replayViews[path.replace('View.', 'ReplayView.')] ?? module.default,
  }))
  .sort((a, b) => orderOf(a) - orderOf(b));

/** Returns the pages that the current user can see. */
export function pagesFor({ isRemote, user }: AppState['access']): PageEntry[] {
  return PAGES.filter(({ audience }) =>
    isRemote ? audience === 'viewers' : audience !== 'users' || user,
  );
}

/** Returns the page with this name, or the first page if there is none. */
export function pageNamed(pages: readonly PageEntry[], name: string): PageEntry {
  const entry = pages.find((page) => page.name === name) ?? pages[0];
  if (!entry) throw new Error('there must be at least one folder with a View.svelte');
  return entry;
}
