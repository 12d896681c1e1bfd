// The pages of the rail. Each is a folder here with a `View.svelte`, which says the page's title and its key; there is no other list.

import type { Component } from 'svelte';
import type { Page } from '../state/page.svelte';
import type { Keys } from './keys';

/** What a `View.svelte` exports from its module. */
interface Module {
  default: Component<{ page: Page }>;
  title: string;
  /** The digit that leads there, which is also its place in the rail, as on a keyboard. */
  digit: number;
  /** Whether it gives way to others where a phone has no room for all. */
  isRare?: boolean;
  /** Whether it lists alarms itself, and needs no line about the first. */
  listsAlarms?: boolean;
  /** Whether it draws any past by itself, or has none, as nothing of it is recorded; else it is shown as it was at the moment that is asked for. */
  past?: 'own' | 'none';
  /** Who has it: guests of the remote view, too; or only who has proven a name. Else everybody but guests. */
  isFor?: 'guests' | 'named';
  /** Keys of its own, for the help. */
  keys?: readonly Keys[];
}

export interface Entry extends Module {
  /** The folder's name, which stands in the page's address. */
  name: string;
  /** What shows a past moment: the view itself, or a `Past.svelte` beside it where less is recorded than it shows of now. */
  Past: Module['default'];
}

const found = import.meta.glob<Module>('./*/View.svelte', { eager: true });
const pasts = import.meta.glob<Module['default']>('./*/Past.svelte', { eager: true, import: 'default' });

const PAGES: readonly Entry[] = Object.entries(found)
  .map(([path, module]) => ({ ...module, name: path.split('/')[1] ?? '', Past: pasts[path.replace('View.', 'Past.')] ?? module.default }))
  .sort((a, b) => (a.digit || 10) - (b.digit || 10));

/** Those that there are for whoever looks. */
export function pagesFor({ isRemote, holder }: Page['access']): Entry[] {
  return PAGES.filter(({ isFor }) => (isRemote ? isFor === 'guests' : isFor !== 'named' || holder));
}

/** The page of an address: the first if it names none, or one that is not among them. */
export function pageNamed(pages: readonly Entry[], name: string): Entry {
  const entry = pages.find((page) => page.name === name) ?? pages[0];
  if (!entry) throw new Error('there is at least one folder with a View.svelte');
  return entry;
}
