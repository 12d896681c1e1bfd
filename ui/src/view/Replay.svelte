<!-- Renders a page read-only as of a past time, and reports if the data cannot be loaded. -->
<script lang="ts">
  import type { Component } from 'svelte';
  import type { AppState } from '../state/page.svelte';

  let { page, ms, View }: { page: AppState; ms: number; View: Component<{ page: AppState }> } =
    $props();

  // svelte-ignore state_referenced_locally (the component is re-created for another time)
  const replay = page.at(ms);
  $effect(() => replay.start());
</script>

{#if replay.values?.error}
  <p class="card" role="status">Could not load the recorded values. Retrying.</p>
{/if}
<View page={replay.page} />
