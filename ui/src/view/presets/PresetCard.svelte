<!-- The content of a screen's preset card. -->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import Status from './Status.svelte';

  let { page, name }: { page: AppState; name: string } = $props();
</script>

{#if page.access.isRemote}<p class="quiet">The read-only view does not show presets.</p>
{:else if page.replayMs !== undefined}<p class="quiet">A replay does not show presets.</p>
{:else if name}{#key name}<Status {page} {name} isBrief />{/key}{/if}
