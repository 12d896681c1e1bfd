<!--
  The screens in the navigation. A horizontal navigation has no room for them, so its tab "Screens"
  leads to their list.
-->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import { screenTitle } from '../../state/screens.svelte';
  import Link from '../parts/Link.svelte';

  /** `shown` is the name of the screen on display. */
  let { page, shown }: { page: AppState; shown: string | undefined } = $props();
</script>

{#if page.screens.all.length > 0}
  <ul aria-label="Screens">
    {#each page.screens.all as summary (summary.name)}
      <li>
        <Link
          {page}
          to={{ page: 'screens', screen: summary.name }}
          aria-current={summary.name === shown ? 'page' : undefined}
        >
          {screenTitle(summary)}
        </Link>
      </li>
    {/each}
  </ul>
{/if}

<style>
  ul {
    max-height: 36vh;
    margin-left: 15px;
    padding-left: 2px;
    overflow-y: auto;
    border-left: 1px solid var(--line);
    overflow-wrap: anywhere;
    hyphens: auto;
    line-height: 17px;
  }
  /* Bold text is wider, and would wrap differently. */
  ul > li > :global(a[aria-current]) {
    font-weight: inherit;
  }
  @media (max-width: 1199px) {
    ul {
      display: none;
    }
  }
</style>
