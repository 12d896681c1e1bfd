<!--
  The navigation in groups, with each page's icon. It is horizontal on narrow screens. On a phone,
  rarely used pages are behind "More".
-->
<script lang="ts">
  import type { AppState } from '../state/page.svelte';
  import type { PageEntry } from './pages';
  import Icon from './parts/Icon.svelte';
  import type { IconName } from './parts/icons';
  import Link from './parts/Link.svelte';
  import ScreenLinks from './screens/ScreenLinks.svelte';

  let {
    page,
    pages,
    current,
  }: { page: AppState; pages: readonly PageEntry[]; current: PageEntry } = $props();

  /** Number of tabs that fit on a phone. */
  const TABS_MAX = 5;

  /**
   * The groups, with the icon of each page. A page that is not listed here goes into the last
   * group.
   */
  const GROUPS: Record<string, Record<string, IconName>> = {
    '': { overview: 'overview', screens: 'screen' },
    Lab: {
      devices: 'device',
      tags: 'tag',
      trends: 'trend',
      alarms: 'alarm',
      commands: 'command',
      runs: 'play',
      presets: 'preset',
      logbook: 'logbook',
    },
    System: {
      configure: 'edit',
      cluster: 'cluster',
      supervision: 'tree',
      audit: 'audit',
      people: 'user',
    },
  };
  const groupOf = ({ name }: PageEntry) =>
    Object.keys(GROUPS).find((group) => GROUPS[group]?.[name]) ?? 'System';

  const { route } = $derived(page.address);
  const shownScreen = $derived(route.page ? route.screen : page.screens.start);

  let isOpen = $state(false);
  const hasMore = $derived(pages.length > TABS_MAX);
  const isHidden = (entry: PageEntry) => hasMore && entry.isSecondary === true && !isOpen;
</script>

<nav aria-label="Pages">
  {#each Object.entries(GROUPS) as [group, icons] (group)}
    {#each pages.filter((entry) => groupOf(entry) === group) as entry, index (entry.name)}
      {#if group && index === 0}<p class="caption">{group}</p>{/if}
      <Link
        {page}
        to={{ page: entry.name, ...(entry.name === 'configure' && { tab: '', subject: '' }) }}
        class={isHidden(entry) ? 'hidden' : ''}
        aria-current={entry.name === current.name ? 'page' : undefined}
        aria-keyshortcuts={entry.digit?.toString()}
        title={entry.digit === undefined ? undefined : `Shortcut: ${entry.digit}`}
      >
        <Icon name={icons[entry.name] ?? 'table'} />{entry.title}
      </Link>
      {#if entry.name === 'screens'}<ScreenLinks {page} shown={shownScreen} />{/if}
    {/each}
  {/each}
  {#if hasMore}
    <button
      aria-expanded={isOpen}
      class:current={isHidden(current)}
      onclick={() => (isOpen = !isOpen)}
    >
      <Icon name="more" />{isOpen ? 'Less' : isHidden(current) ? current.title : 'More'}
    </button>
  {/if}
</nav>

<style>
  nav {
    grid-area: rail;
    padding: 8px 6px;
    overflow-y: auto;
    background: var(--panel);
    border-right: 1px solid var(--line);
  }
  nav :global(a) {
    display: flex;
    align-items: center;
    gap: 8px;
    margin-bottom: 1px;
    padding: 5px 8px;
    border-radius: var(--radius-small);
    color: var(--ink2);
    outline-offset: -2px;
    text-decoration: none;
  }
  nav :global(a:hover) {
    background: var(--bg);
  }
  nav :global(a[aria-current]) {
    background: var(--hover);
    color: var(--ink);
    font-weight: 600;
  }
  .caption {
    padding: 14px 8px 2px;
  }
  button {
    display: none;
  }
  /* If one of the screens is highlighted, the entry above them is not. */
  @media (min-width: 1200px) {
    nav > :global(a:has(+ ul [aria-current])) {
      background: none;
    }
  }
  @media (max-width: 1199px) {
    nav {
      display: flex;
      flex-wrap: wrap;
      padding: 0 4px;
      border: 0;
      border-bottom: 1px solid var(--line);
    }
    nav :global(a) {
      gap: 6px;
      margin: 0;
      padding: 6px 9px;
      border-radius: 0;
    }
    .caption {
      display: none;
    }
    nav :global(a[aria-current]) {
      background: none;
      box-shadow: inset 0 -2px var(--ink);
    }
  }
  @media (max-width: 699px) {
    nav :global(a),
    button {
      display: flex;
      flex-direction: column;
      align-items: center;
      justify-content: center;
      gap: 0;
      flex: 1 0 auto;
      min-height: 44px;
      padding: 5px 3px 1px;
      font-size: 12px;
    }
    nav :global(.hidden) {
      display: none;
    }
    button {
      border: 0;
      border-radius: 0;
      background: none;
      color: var(--ink2);
    }
    .current {
      color: var(--ink);
      font-weight: 600;
      box-shadow: inset 0 -2px var(--ink);
    }
  }
</style>
