<!-- The keyboard help. It prints the same tables that the key handlers use. -->
<script lang="ts">
  import { keyLabel, EVERYWHERE, type Keys, ROWS } from './keys';
  import type { PageEntry } from './pages';

  /** `pageKeys`: the current page's shortcuts. */
  let { pages, pageKeys }: { pages: readonly PageEntry[]; pageKeys: readonly Keys[] } = $props();

  const digits = $derived(
    pages
      .flatMap(({ digit, title }) => (digit === undefined ? [] : `${digit}\u00a0${title}`))
      .join(', '),
  );

  let dialog = $state<HTMLDialogElement>();

  export function open(): void {
    dialog?.showModal();
  }
</script>

<dialog aria-label="Keys" bind:this={dialog}>
  {#each [EVERYWHERE, ROWS, ...pageKeys] as table (table.heading)}
    <h2>{table.heading}</h2>
    <dl>
      {#each table.keys as { action, keys, help } (action)}
        <dt>
          {#if keys.length > 2}<kbd>{keys[0]}</kbd> to <kbd>{keys.at(-1)}</kbd>
          {:else}{#each keys as key (key)}<kbd>{keyLabel(key)}</kbd>{/each}{/if}
        </dt>
        <dd>{help}{action === 'page' ? `: ${digits}` : ''}</dd>
      {/each}
    </dl>
  {/each}
  <form method="dialog"><button>Close</button></form>
</dialog>

<style>
  dialog {
    max-width: 440px;
    padding: 12px 16px;
  }
  dl {
    display: grid;
    grid-template-columns: 130px minmax(0, 1fr);
    gap: 4px 12px;
    margin: 4px 0 12px;
  }
  kbd {
    padding: 0 5px;
    margin-right: 4px;
    font: inherit;
    border: 1px solid var(--line);
    border-radius: 3px;
  }
</style>
