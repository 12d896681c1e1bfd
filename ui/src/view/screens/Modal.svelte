<!--
  A modal dialog that is open while it is mounted. Keys that are pressed in it do not reach the
  page's shortcuts.
-->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import Icon from '../parts/Icon.svelte';

  let { title, onclose, children }: { title: string; onclose: () => void; children: Snippet } =
    $props();

  function open(dialog: HTMLDialogElement) {
    const opener = document.activeElement;
    dialog.showModal();
    dialog.querySelector<HTMLElement>('[data-focus]')?.focus();
    // The page behind the dialog accepts the focus only after the dialog has been removed.
    return () => queueMicrotask(() => opener instanceof HTMLElement && opener.focus());
  }
</script>

<dialog aria-label={title} {onclose} onkeydown={(event) => event.stopPropagation()} {@attach open}>
  <div class="toolbar">
    <h2>{title}</h2>
    <button class="ghost icon push" aria-label="Close" onclick={onclose}>
      <Icon name="close" />
    </button>
  </div>
  {@render children()}
</dialog>

<style>
  dialog[open] {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 12px;
    width: 440px;
    padding: 14px 16px 16px;
    overflow-wrap: anywhere;
  }
  h2 {
    font-size: 15px;
  }
</style>
