<!--
  All tags of the site. The selected one opens beside or below the table, or replaces it on a phone.
-->
<script lang="ts" module>
  import { SETPOINT, TAGS } from '../keys';

  export const title = 'Tags';
  export const digit = 3;
  export const audience = 'viewers';
  export const isSecondary = true;
  export const keys = [TAGS, SETPOINT];
</script>

<script lang="ts">
  import { tick } from 'svelte';
  import type { AppState } from '../../state/page.svelte';
  import RecentCommands from '../setpoint/RecentCommands.svelte';
  import SetpointPanel from '../setpoint/SetpointPanel.svelte';
  import EmptyState from './EmptyState.svelte';
  import TagTable from './TagTable.svelte';

  let { page }: { page: AppState } = $props();
  let table = $state<TagTable>();
  let panel = $state<SetpointPanel>();

  const chosen = $derived(page.address.route.subject);
  const isEmpty = $derived(page.tags.snapshots >= 0 && page.tags.store.readings.length === 0);

  // The filter needs all tags.
  $effect(() => page.tags.subscribe());

  async function edit() {
    await tick();
    await panel?.start();
  }

  function close() {
    page.address.go({ subject: '' });
    table?.focus();
  }
</script>

<div class={['work', { chosen }]}>
  {#if isEmpty}
    <EmptyState {page} />
  {:else}
    <TagTable {page} bind:this={table} onopen={edit} />
  {/if}
  {#if chosen}
    <aside aria-label="Selected tag">
      <SetpointPanel
        {page}
        tag={chosen}
        bind:this={panel}
        onleave={() => table?.focus()}
        onclose={close}
      />
      {#if !page.access.isRemote}<RecentCommands {page} />{/if}
    </aside>
  {/if}
</div>

<style>
  .work {
    flex: 1;
    min-height: 0;
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 10px;
  }
  .chosen {
    grid-template-columns: minmax(0, 1fr) 340px;
  }
  aside {
    display: flex;
    flex-direction: column;
    gap: 10px;
    min-height: 0;
  }
  aside > :global(:last-child) {
    flex: 1;
    min-height: 92px;
  }
  /* In a low window, the two cards scroll together, so that neither is cut. */
  @media (min-width: 1200px) {
    aside {
      overflow-y: auto;
    }
    aside > :global(:first-child) {
      flex: none;
      max-height: none;
    }
    aside > :global(:last-child) {
      min-height: 200px;
    }
  }
  @media (max-width: 1199px) {
    .chosen {
      grid-template: minmax(200px, 1fr) minmax(0, 340px) / minmax(0, 1fr);
    }
    aside {
      flex-direction: row;
    }
    aside > :global(:is(:first-child, :last-child)) {
      flex: 1;
      min-width: 0;
    }
  }
  @media (max-width: 699px) {
    .chosen {
      flex: none;
      grid-template: auto / minmax(0, 1fr);
    }
    .chosen > :global(:first-child) {
      display: none;
    }
    aside {
      flex-direction: column;
    }
    aside > :global(:is(:first-child, :last-child)) {
      flex: none;
    }
  }
</style>
