<!-- A modal dialog around one card. Nothing that the page refreshes can move its buttons. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  let { label, onclose, children }: { label: string; onclose: () => void; children: Snippet } =
    $props();

  function open(dialog: HTMLDialogElement) {
    const opener = document.activeElement;
    dialog.showModal();
    // The page behind the dialog accepts the focus only after the dialog has been removed.
    return () => queueMicrotask(() => opener instanceof HTMLElement && opener.focus());
  }
</script>

<dialog aria-label={label} {onclose} onkeydown={(event) => event.stopPropagation()} {@attach open}>
  {@render children()}
</dialog>

<style>
  /* A centred dialog would move whenever its height changes. */
  dialog {
    width: 460px;
    max-width: calc(100vw - 16px);
    max-height: 84dvh;
    margin-top: 8dvh;
    padding: 0;
    overflow-wrap: anywhere;
  }
  dialog > :global(.card.card) {
    gap: 12px;
    padding: 16px;
    border: 0;
    outline: none;
  }
  dialog :global(h2) {
    font-size: 15px;
  }
</style>
