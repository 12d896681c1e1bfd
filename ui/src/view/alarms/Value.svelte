<!--
  A tag's live value. The value stored with an alarm is old, and would be mistaken for a live one.
-->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import { RowSignal } from '../../state/rows.svelte';
  import { formatReading } from '../tags/reading';

  let { page, tag }: { page: AppState; tag: string } = $props();

  const signal = new RowSignal();
  const id = $derived(page.tags.snapshots >= 0 ? page.tags.store.idOf(tag) : undefined);
  $effect(() => (id === undefined ? undefined : page.tags.rows.watch(id, signal)));

  const shown = $derived.by(() => {
    void [signal.tick, page.tags.snapshots];
    return id === undefined ? undefined : formatReading(page.tags.store, id, page.site.ms);
  });
</script>

{#if shown}
  <span class={shown.trust} title={shown.hint || undefined}>
    {shown.value}{#if shown.glyph}<span
        class="mark {shown.trust}"
        role="img"
        aria-label={shown.quality}
      >
        {shown.glyph}
      </span>{/if}
  </span>
{/if}

<style>
  span {
    white-space: nowrap;
  }
  .stale,
  .uncertain {
    font-weight: 400;
    color: var(--ink2);
  }
  .bad {
    color: var(--bad);
  }
</style>
