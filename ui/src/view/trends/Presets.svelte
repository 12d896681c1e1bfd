<!-- Named plots that are stored in this browser. Each has its traces with their axes. -->
<script lang="ts">
  import { tick } from 'svelte';
  import type { AppState } from '../../state/page.svelte';
  import Icon from '../parts/Icon.svelte';
  import Tabs from '../parts/Tabs.svelte';

  let {
    page,
    tags,
    onchoose,
  }: { page: AppState; tags: readonly string[]; onchoose: (tags: readonly string[]) => void } =
    $props();

  let isNaming = $state(false);
  let nameInput = $state<HTMLInputElement>();

  const { presets } = $derived(page.trends);
  const chosen = $derived(presets.find((preset) => preset.tags.join() === tags.join())?.name ?? '');

  async function startNaming() {
    isNaming = true;
    await tick();
    nameInput?.focus();
  }

  function savePreset(event: SubmitEvent) {
    event.preventDefault();
    const name = nameInput?.value.trim();
    if (name) page.trends.savePreset(name, tags);
    isNaming = false;
  }
</script>

<div>
  {#if presets.length > 0}
    <Tabs
      label="Plots in this browser"
      options={presets.map(({ name }) => ({ name, text: name }))}
      {chosen}
      onchoose={(name) => onchoose(presets.find((preset) => preset.name === name)?.tags ?? [])}
    />
  {/if}
  {#if isNaming}
    <form onsubmit={savePreset}>
      <input
        aria-label="Name for this plot"
        placeholder="Name"
        maxlength="24"
        bind:this={nameInput}
        onkeydown={(event) => event.key === 'Escape' && (isNaming = false)}
      />
      <button class="primary">Save</button>
    </form>
  {:else if chosen}
    <button
      title="Deletes this plot from this browser"
      onclick={() => page.trends.savePreset(chosen, [])}
    >
      Delete {chosen}
    </button>
  {:else if tags.length > 0}
    <button title="Saves this plot only in this browser" onclick={startNaming}>
      <Icon name="save" /><span class="no-phone">Save in browser</span>
    </button>
  {/if}
</div>

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    gap: 8px 12px;
  }
  form {
    display: flex;
    gap: 4px;
  }
  input {
    width: 120px;
  }
  @media (max-width: 699px) {
    div {
      order: 1;
    }
  }
</style>
