<!-- A dialog that asks for the replay time. -->
<script lang="ts">
  import type { AppState } from '../state/page.svelte';
  import { formatUrlTime } from './route';

  let { page }: { page: AppState } = $props();

  /** The default is ten minutes ago, because most events of interest are recent. */
  const DEFAULT_AGE_MS = 600_000;

  let dialog = $state<HTMLDialogElement>();
  let latest = $state('');
  let timeInput = $state('');

  /** Formats a time for the input field: "2026-12-17T16:24:07". */
  const formatInput = (ms: number) => formatUrlTime(ms).slice(0, -1);

  export function open(): void {
    const now = page.site.live();
    latest = formatInput(now - 1_000);
    timeInput = page.address.route.past.replace('Z', '') || formatInput(now - DEFAULT_AGE_MS);
    dialog?.showModal();
  }
</script>

<dialog aria-label="Replay" bind:this={dialog}>
  <form method="dialog" onsubmit={() => page.address.go({ past: formatUrlTime(Date.parse(`${timeInput}Z`)) })}>
    <label for="past-moment">See all pages as they were at</label>
    <span><input id="past-moment" type="datetime-local" step="1" max={latest} required bind:value={timeInput} /> UTC</span>
    <span class="buttons">
      <button class="primary">Show</button>
      <button type="button" onclick={() => dialog?.close()}>Cancel</button>
    </span>
  </form>
</dialog>

<style>
  dialog {
    padding: 16px;
  }
  form {
    display: grid;
    gap: 10px;
  }
  .buttons {
    display: flex;
    gap: 8px;
  }
</style>
