<!-- A dialog that lists the segments, each with a shortcut letter for its devices. -->
<script lang="ts">
  import type { AppState } from '../state/page.svelte';
  import { shortcutLetters } from './keys';

  let { page }: { page: AppState } = $props();

  let dialog = $state<HTMLDialogElement>();

  const names = $derived((page.site.cluster?.segments ?? []).map(({ name }) => name).sort());
  const letters = $derived(shortcutLetters(names));

  export function open(): void {
    dialog?.showModal();
  }

  function go(name: string) {
    dialog?.close();
    page.address.go({ page: 'devices', subject: '', filter: `${name}/` });
  }

  function onkeydown(event: KeyboardEvent) {
    // The same letter may mean "acknowledge" on the page behind the dialog.
    event.stopPropagation();
    const name = names.find((each) => letters.get(each) === event.key);
    if (!name || event.repeat || event.ctrlKey || event.altKey || event.metaKey) return;
    event.preventDefault();
    go(name);
  }
</script>

<dialog data-keeps-input class="card" aria-label="Go to a segment" bind:this={dialog} {onkeydown}>
  <h2>Go to a segment</h2>
  {#each names as name (name)}
    <button onclick={() => go(name)}>{name} <b>{letters.get(name)}</b></button>
  {/each}
  <button onclick={() => dialog?.close()}>Cancel <b>Esc</b></button>
</dialog>

<style>
  dialog {
    min-width: 220px;
  }
  button {
    display: flex;
    justify-content: space-between;
    gap: 16px;
    width: 100%;
    margin: 6px 0;
  }
</style>
