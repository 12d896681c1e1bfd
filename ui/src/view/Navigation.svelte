<!--
  The navigation, with an icon for each entry. It is horizontal on narrow screens. On a phone, rarely
  used entries are behind "More".
-->
<script lang="ts">
  import type { AppState } from '../state/page.svelte';
  import type { PageEntry } from './pages';
  import Icon from './parts/Icon.svelte';
  import Link from './parts/Link.svelte';
  import ScreenLinks from './screens/ScreenLinks.svelte';
  import type { Section } from './sections';

  interface Props {
    page: AppState;
    sections: readonly Section<PageEntry>[];
    current: Section<PageEntry> | undefined;
  }
  let { page, sections, current }: Props = $props();

  /** The pages on which an item replaces the list. Their entry leads back to the list. */
  const OPENING_LISTS = ['configure', 'devices'];

  /** Number of tabs that fit on a phone. */
  const TABS_MAX = 5;

  const { route } = $derived(page.address);
  const shownScreen = $derived(route.page ? route.screen : page.screens.start);

  let isOpen = $state(false);
  const hasMore = $derived(sections.length > TABS_MAX);
  const isHidden = ({ pages }: Section<PageEntry>) =>
    hasMore && pages[0].isSecondary === true && !isOpen;
  const hiddenTitle = $derived(current && isHidden(current) ? current.title : undefined);

  /** Names the tabs of an entry, or the shortcut of its only page. */
  function hintOf({ pages }: Section<PageEntry>): string | undefined {
    if (pages.length > 1) return pages.map(({ title }) => title).join(', ');
    return pages[0].digit === undefined ? undefined : `Shortcut: ${pages[0].digit}`;
  }
</script>

<nav aria-label="Pages">
  {#each sections as section (section.title)}
    {const [first] = $derived(section.pages)}
    {#if section.startsGroup}<hr />{/if}
    <Link
      {page}
      to={{ page: first.name, ...(OPENING_LISTS.includes(first.name) && { tab: '', subject: '' }) }}
      class={isHidden(section) ? 'hidden' : ''}
      aria-current={section.title === current?.title ? 'page' : undefined}
      aria-keyshortcuts={first.digit?.toString()}
      title={hintOf(section)}
    >
      <Icon name={section.icon} />{section.title}
    </Link>
    {#if first.name === 'screens'}<ScreenLinks {page} shown={shownScreen} />{/if}
  {/each}
  {#if hasMore}
    <button
      aria-expanded={isOpen}
      class={{ current: hiddenTitle }}
      onclick={() => (isOpen = !isOpen)}
    >
      <Icon name="more" />{isOpen ? 'Less' : (hiddenTitle ?? 'More')}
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
  hr {
    margin: 8px;
    border: 0;
    border-top: 1px solid var(--line);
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
    hr {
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
