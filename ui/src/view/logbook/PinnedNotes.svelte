<!--
  The notes that are pinned to a device. With `tag` or `tags`, it is the brief list for the review
  of a write to those tags' devices.
-->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import { notesOfDevices } from './entries';
  import Entry from './Entry.svelte';

  let {
    page,
    tag,
    tags = [],
    device,
  }: { page: AppState; tag?: string; tags?: readonly string[]; device?: string } = $props();

  // Pins are current state, so a replay does not show them. The read-only port has no logbook.
  const isShown = $derived(page.replayMs === undefined && !page.access.isRemote);
  $effect(() => (isShown ? page.notes.watchPinned() : undefined));

  const query = $derived(page.notes.pinned);
  const notes = $derived(
    notesOfDevices(query.data?.entries ?? [], [...tags, tag ?? '', device ?? '']),
  );
</script>

{#if isShown && (notes.length > 0 || query.error)}
  <div role="group" aria-label="Pinned notes">
    <ul>
      {#each notes as entry (entry.number)}<Entry {page} {entry} isBrief={!device} />{/each}
    </ul>
    {#if query.error}<p title={query.error}>
        Pinned notes could not be loaded, so some may be missing. Retrying.
      </p>{/if}
  </div>
{/if}

<style>
  div {
    flex: none;
    padding: 0 10px;
    background: var(--panel);
    border: 1px solid var(--edge);
    border-radius: var(--radius-small);
  }
  p {
    padding: 6px 0;
  }
</style>
