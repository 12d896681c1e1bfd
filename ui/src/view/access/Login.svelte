<!-- The login dialog. The page behind it keeps its state for a user who logs in again. -->
<script lang="ts">
  import { isSecureUrl } from '../../access/secure-url';
  import type { AppState } from '../../state/page.svelte';
  import Form, { type Field, NAME, PASSWORD } from './Form.svelte';

  /** `onclose` is called after a login, or after cancelling if the UI is not locked. */
  let { page, onclose }: { page: AppState; onclose: () => void } = $props();

  const TOKEN: Field = { name: 'token', label: 'Token', kind: 'one-time-code', hint: 'lk_pat_…' };

  let dialog: HTMLDialogElement;
  let isShown = $state(false);
  let hasToken = $state(false);
  let isLeaving = $state(false);

  const { access } = $derived(page);
  const { me } = $derived(access);
  const fields = $derived(
    hasToken || access.isRemote ? [TOKEN] : [{ ...NAME, value: access.user ?? '' }, PASSWORD],
  );

  $effect(() => {
    dialog.showModal();
    isShown = true;
  });

  async function send(field: (name: string) => string) {
    await (field('token')
      ? access.useToken(field('token').trim())
      : access.logIn({ name: field('name').trim(), password: field('password') }));
    onclose();
  }

  async function logInAtProvider() {
    isLeaving = true;
    await access.startOidcLogin(page.base);
    isLeaving = false;
  }
</script>

<dialog
  aria-label="Log in"
  class="card"
  bind:this={dialog}
  onkeydown={(event) => event.stopPropagation()}
  onclose={() => (access.isLocked ? dialog.showModal() : onclose())}
>
  <h1>{me?.siteName || 'Labkeeper'} <span class="quiet">{me?.node}</span></h1>
  {#if access.lockReason}<p class="why" role="status">{access.lockReason}</p>{/if}
  {#if access.oidcError}<p class="why" role="alert">{access.oidcError}</p>{/if}
  {#if access.isLocked && access.user !== undefined}<p>
      <b>Values and alarms are not updated until you log in.</b> What you typed is kept{me?.oidcLabel &&
        `, unless you log in with ${me.oidcLabel}`}.
    </p>{/if}
  {#if !isSecureUrl(page.base)}
    <p>
      Others could read a password here. <a href="{page.base.replace('http:', 'https:')}/">
        Open this page over HTTPS
      </a>.
    </p>
  {:else if isShown}
    {#if me?.oidcLabel && !access.isRemote}
      <button class="primary" disabled={isLeaving} onclick={logInAtProvider}>
        Log in with {me.oidcLabel}
      </button>
      <button onclick={() => access.logOutOfProvider(page.base)}>Log out of {me.oidcLabel}</button>
      <p class="quiet small">Or with an account of this site:</p>
    {/if}
    {#key hasToken}
      <Form title="Log in" {fields} {send}>
        {#if !access.isRemote}<button type="button" onclick={() => (hasToken = !hasToken)}>
            With a {hasToken ? 'password' : 'token'}
          </button>{/if}
        {#if !access.isLocked}<button type="button" onclick={onclose}>Cancel</button>{/if}
      </Form>
    {/key}
  {/if}
  {#if me?.caFingerprint && !access.isRemote}
    <details class="quiet small">
      <summary>Did the browser show a certificate warning?</summary>
      Make it trust <a href="{page.base}/ca.crt">the site’s certificate</a>, if
      <code>labkeeper cluster status</code>
      shows the same fingerprint: {me.caFingerprint}
    </details>
  {/if}
</dialog>

<style>
  dialog {
    width: min(420px, 100vw);
    padding: 16px;
    overflow-wrap: anywhere;
  }
  dialog[open] {
    display: grid;
    gap: 12px;
  }
  dialog::backdrop {
    background: color-mix(in srgb, var(--bg) 80%, transparent);
  }
  h1 {
    font-size: 19px;
  }
  h1 span {
    font-size: 13px;
    font-weight: 400;
  }
  summary {
    padding: 2px 0;
    cursor: pointer;
  }
  .why {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
    white-space: pre-line;
  }
</style>
