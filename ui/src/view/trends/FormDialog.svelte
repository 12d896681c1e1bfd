<!-- A modal form that is open while it is mounted. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    title: string;
    /** Why the form cannot be applied. The form stays open and keeps the input. */
    error?: string;
    /** Without it, the form has no Apply button. */
    onapply?: () => void;
    onclose: () => void;
    children: Snippet;
  }
  let { title, error = '', onapply, onclose, children }: Props = $props();

  let dialog = $state<HTMLDialogElement>();
  $effect(() => dialog?.showModal());

  function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    if (error || !onapply) return;
    onapply();
    dialog?.close();
  }
</script>

<dialog data-keeps-input={onapply ? undefined : ''} aria-label={title} bind:this={dialog} {onclose}>
  <form {onsubmit}>
    <h2>{title}</h2>
    {@render children()}
    {#if error}<p class="error-text" role="alert">{error}</p>{/if}
    <div class="toolbar">
      {#if onapply}<button class="primary">Apply</button>{/if}
      <button type="button" onclick={() => dialog?.close()}>{onapply ? 'Cancel' : 'Close'}</button>
    </div>
  </form>
</dialog>

<style>
  dialog {
    width: 380px;
    padding: 16px;
  }
  form {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 12px;
  }
  h2 {
    overflow-wrap: anywhere;
  }
</style>
