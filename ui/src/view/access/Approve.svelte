<!--
  The dialog in which a user approves the login of `labkeeper login --browser`, by typing the code
  that it shows.
-->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import Form from './Form.svelte';

  let { page, onlogin }: { page: AppState; onlogin: () => void } = $props();

  /** The site accepts an approval only this long after the login, in ms. */
  const RECENT_LOGIN_MS = 300_000;
  const CODE = { name: 'code', label: 'Code', hint: 'ABCD-EFGH-JKLM' };

  let dialog: HTMLDialogElement;
  let isShown = $state(false);
  let isApproved = $state(false);

  const { me, isSession, name } = $derived(page.access);
  const isRecent = $derived(
    isSession && me !== undefined && Number(me.timeUnixMs - me.beganUnixMs) < RECENT_LOGIN_MS,
  );

  $effect(() => {
    dialog.showModal();
    isShown = true;
  });

  async function send(field: (name: string) => string) {
    await page.client.auth.approveLogin({ code: field('code') });
    isApproved = true;
  }
</script>

{#snippet close()}<button type="button" onclick={() => dialog.close()}>Close</button>{/snippet}

<dialog
  aria-label="Approve a login"
  class="card"
  bind:this={dialog}
  onkeydown={(event) => event.stopPropagation()}
  onclose={() => page.address.go({ page: '' })}
>
  <h1>Approve a login</h1>
  {#if isApproved}
    <p role="status">
      Approved. If your terminal still waits after a few seconds, the code was mistyped.
    </p>
    <p>
      <button type="button" onclick={() => (isApproved = false)}>Type a code again</button>
      {@render close()}
    </p>
  {:else if !isRecent}
    <p>An approval needs a login from the last 5 minutes.</p>
    <p><button class="primary" onclick={onlogin}>Log in</button> {@render close()}</p>
  {:else if isShown}
    <p>
      Type the code from your own terminal. The program there then acts as <b>{name}</b>. Never type
      a code from another person.
    </p>
    <Form title="Approve" fields={[CODE]} {send}>{@render close()}</Form>
  {/if}
</dialog>

<style>
  dialog {
    width: min(420px, 100vw);
    padding: 16px;
  }
  dialog[open] {
    display: grid;
    gap: 12px;
  }
  h1 {
    font-size: 19px;
  }
</style>
