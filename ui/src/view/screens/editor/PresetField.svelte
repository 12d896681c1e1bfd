<!-- Chooses the preset of a preset card. -->
<script lang="ts">
  import type { AppState } from '../../../state/page.svelte';
  import { Query } from '../../../state/query.svelte';

  let {
    page,
    preset,
    onchange,
  }: { page: AppState; preset: string; onchange: (preset: string) => void } = $props();

  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(page.client.screens.presetNames, page.timer);
  $effect(() => query.start());
</script>

<label class="form-field">
  Preset
  <select value={preset} data-focus onchange={(event) => onchange(event.currentTarget.value)}>
    {#each new Set([preset, ...(query.data ?? [])].sort()) as name (name)}<option value={name}>
        {name || 'Choose …'}
      </option>{/each}
  </select>
</label>
{#if query.error}<p class="quiet">The presets could not be loaded. Retrying.</p>
{:else if query.data?.length === 0}<p class="quiet">
    The site has no presets. Save one on the Presets page first.
  </p>{/if}
