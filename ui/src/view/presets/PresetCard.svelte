<!-- The content of a screen's preset card. -->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import Status from './Status.svelte';

  let { page, name }: { page: AppState; name: string } = $props();
</script>

{#if page.access.isRemote}<p class="quiet">The read-only view does not show presets.</p>
{:else if page.replayMs !== undefined}<p class="quiet">A replay does not show presets.</p>
{:else if name}<div>
    {#key name}<Status {page} {name} isBrief />{/key}
  </div>{/if}

<style>
  /*
   * A narrow card has no room for columns, so it lists each row's cells below one another, as a
   * phone does.
   */
  @container (max-width: 440px) {
    div :global(table thead),
    div :global(table tbody td:empty) {
      display: none;
    }
    div :global(table tbody tr) {
      display: block;
      padding: 6px 0;
      border-bottom: 1px solid var(--line);
    }
    div :global(table tbody tr > :is(th, td)) {
      padding: 1px 0;
      border: 0;
    }
    div :global(table tbody th) {
      display: block;
    }
    div :global(table tbody td) {
      display: flex;
      flex-wrap: wrap;
      gap: 0 8px;
    }
    div :global(table tbody td::before) {
      content: attr(data-head);
      width: 5.5em;
      color: var(--ink2);
    }
  }
</style>
