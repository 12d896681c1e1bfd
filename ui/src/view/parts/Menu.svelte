<!-- A button that opens further controls. They lie over the page, so that nothing moves. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import Icon from './Icon.svelte';

  let { label, children }: { label: string; children: Snippet } = $props();

  let isOpen = $state(false);
  let menu = $state<HTMLElement>();

  function closeIfOutside({ target }: Event) {
    if (target instanceof Node && !menu?.contains(target)) isOpen = false;
  }
</script>

<svelte:window
  onpointerdown={closeIfOutside}
  onkeydown={({ key }) => key === 'Escape' && (isOpen = false)}
/>

<div class="menu" bind:this={menu}>
  <button aria-expanded={isOpen} onclick={() => (isOpen = !isOpen)}>
    {label}<Icon name="down" />
  </button>
  {#if isOpen}<div class="card" role="group" aria-label={label}>{@render children()}</div>{/if}
</div>

<style>
  .menu {
    position: relative;
    margin-left: auto;
  }
  .card {
    position: absolute;
    z-index: 5;
    top: calc(100% + 4px);
    right: 0;
    display: grid;
    gap: 10px;
    width: max-content;
    max-width: calc(100vw - 24px);
    box-shadow: var(--shadow-raised);
  }
</style>
