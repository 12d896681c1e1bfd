<!-- The pages of the current entry of the navigation, as a row of tabs. -->
<script lang="ts">
  import type { AppState } from '../state/page.svelte';
  import type { PageEntry } from './pages';
  import Link from './parts/Link.svelte';
  import type { Section } from './sections';

  let {
    page,
    section,
    current,
  }: { page: AppState; section: Section<PageEntry>; current: PageEntry } = $props();
</script>

<nav aria-label="Tabs of {section.title}">
  {#each section.pages as { name, title, digit } (name)}
    <Link
      {page}
      to={{ page: name }}
      aria-current={name === current.name ? 'page' : undefined}
      aria-keyshortcuts={digit?.toString()}
      title={digit === undefined ? undefined : `Shortcut: ${digit}`}
    >
      {title}
    </Link>
  {/each}
</nav>

<style>
  nav {
    grid-area: tabs;
    display: flex;
    gap: 4px;
    margin: 0 12px;
    border-bottom: 1px solid var(--line);
  }
  nav :global(a) {
    padding: 7px 10px 5px;
    color: var(--ink2);
    outline-offset: -2px;
    text-decoration: none;
  }
  nav :global(a:hover) {
    color: var(--ink);
  }
  nav :global(a[aria-current]) {
    color: var(--ink);
    font-weight: 600;
    box-shadow: inset 0 -2px var(--ink);
  }
  @media (max-width: 699px) {
    nav {
      margin: 0 8px;
    }
    nav :global(a) {
      display: grid;
      place-items: center;
      flex: 1;
      min-height: 44px;
      padding: 0;
    }
  }
</style>
