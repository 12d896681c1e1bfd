<!-- The device list, or the faceplate of the selected device. -->
<script lang="ts" module>
  import { SETPOINT } from '../keys';

  export const title = 'Devices';
  export const digit = 2;
  export const keys = [SETPOINT];
</script>

<script lang="ts">
  import { tick } from 'svelte';
  import type { AppState } from '../../state/page.svelte';
  import DeviceList from './DeviceList.svelte';
  import { deviceOf } from './devices';
  import Faceplate from './Faceplate.svelte';

  let { page }: { page: AppState } = $props();

  /** The row that was opened last. It is selected again when the operator returns. */
  let chosen = $state('');
  let table = $state<{ focus(): void }>();

  const { subject } = $derived(page.address.route);

  $effect(() => {
    if (subject) chosen = deviceOf(subject);
  });

  /**
   * Opens a device or returns to the list. The focused element is removed, so move the focus to
   * keep the keys working.
   */
  async function go(subject: string) {
    page.address.go({ subject });
    await tick();
    table?.focus();
  }
</script>

{#if subject}
  <Faceplate {page} device={deviceOf(subject)} onclose={() => go('')} bind:this={table} />
{:else}
  <DeviceList
    {page}
    {chosen}
    onchoose={(device) => (chosen = device)}
    onopen={() => go(chosen)}
    bind:this={table}
  />
{/if}
