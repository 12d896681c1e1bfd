<!-- A dialog that asks for the replay time. -->
<script lang="ts">
  import type { AppState } from '../state/page.svelte';
  import TimeField from './parts/TimeField.svelte';
  import { formatUrlTime } from './route';

  let { page }: { page: AppState } = $props();

  /** The default is ten minutes ago, because most events of interest are recent. */
  const DEFAULT_AGE_MS = 600_000;

  let dialog = $state<HTMLDialogElement>();
  let latest = $state<number>();
  let chosen = $state<number>();

  export function open(): void {
    const now = page.site.live();
    latest = now;
    chosen = page.address.replayMs ?? Math.floor((now - DEFAULT_AGE_MS) / 1_000) * 1_000;
    dialog?.showModal();
  }
</script>

<dialog aria-label="Replay" bind:this={dialog}>
  <form
    method="dialog"
    onsubmit={() => chosen !== undefined && page.address.go({ past: formatUrlTime(chosen) })}
  >
    <label for="past-moment">See all pages as they were at</label>
    <TimeField
      id="past-moment"
      label="See all pages as they were at"
      value={chosen}
      max={latest}
      required
      onchange={(ms) => (chosen = ms)}
    />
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
