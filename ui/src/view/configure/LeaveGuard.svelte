<!--
  Asks before a link, the Back button or a reload discards a form. It is rendered only while the
  form has unsaved changes.
-->
<script lang="ts">
  import type { Address } from '../../state/address.svelte';

  let { address }: { address: Address } = $props();

  $effect(() => {
    // The properties cannot be read once the form is gone.
    const guarded = address;
    guarded.hasUnsavedForm = true;
    return () => ([guarded.hasUnsavedForm, guarded.held] = [false, undefined]);
  });
  const stay = () => (address.held = undefined);
</script>

<svelte:window onbeforeunload={(event) => event.preventDefault()} />

<!-- The browser's own `confirm` would stop the live values and the alarm sounds. -->
{#if address.held}
  <dialog
    aria-label="Unsaved changes"
    onclose={stay}
    onkeydown={(event) => event.stopPropagation()}
    {@attach (dialog) => dialog.showModal()}
  >
    <p>Discard your unsaved changes?</p>
    <div class="toolbar">
      <button class="primary" onclick={stay}>Keep editing</button>
      <button onclick={() => address.discardForm()}>Discard</button>
    </div>
  </dialog>
{/if}

<style>
  dialog {
    padding: 16px;
  }
  p {
    margin-bottom: 12px;
  }
</style>
