<!-- The user's settings: the name that is sent with every operation, login and preferences. -->
<script lang="ts">
  import type { AppState } from '../state/page.svelte';
  import { THEMES } from '../state/operator.svelte';
  import Check from './parts/Check.svelte';
  import Tabs from './parts/Tabs.svelte';
  import { currentZone, isKnownZone } from '../format/time';
  import { zone } from '../format/zone.svelte';

  let { page, onhelp, onlogin }: { page: AppState; onhelp: () => void; onlogin: () => void } =
    $props();

  const ZONES = [
    { name: 'site', text: 'Site' },
    { name: 'own', text: 'This browser' },
    { name: 'utc', text: 'UTC' },
  ] as const;

  let dialog = $state<HTMLDialogElement>();

  const { name, me, isRemote } = $derived(page.access);

  export function open(): void {
    dialog?.showModal();
  }

  function saveName(event: SubmitEvent) {
    const name = new FormData(event.currentTarget as HTMLFormElement).get('name');
    if (name !== null) page.operator.setName(String(name));
  }

  function closeAndRun(next: () => unknown) {
    dialog?.close();
    next();
  }
</script>

<dialog data-keeps-input aria-label="You" bind:this={dialog}>
  <form method="dialog" onsubmit={saveName} autocomplete="off">
    {#if name}
      <p class="both">
        <span><b>{name}</b>: {me?.grants.join(', ')}</span><button
          type="button"
          onclick={() => closeAndRun(onlogin)}
        >
          Log in again
        </button><button type="button" onclick={() => closeAndRun(() => page.access.logOut())}>
          Log out
        </button>
      </p>
    {:else if !isRemote}
      <label for="your-name">Your name</label>
      <input id="your-name" name="name" value={page.operator.name} />
      {#if me?.caFingerprint}<p class="both">
          It is not authenticated. <button type="button" onclick={() => closeAndRun(onlogin)}>
            Log in
          </button>
        </p>{/if}
    {/if}
    <span>Theme</span>
    <Tabs
      label="Theme"
      options={THEMES.map((name) => ({ name, text: name.charAt(0).toUpperCase() + name.slice(1) }))}
      chosen={page.operator.theme}
      onchoose={(theme) => page.operator.setTheme(theme)}
    />
    <span>Time zone</span>
    <Tabs
      label="Time zone"
      options={ZONES}
      chosen={zone.choice}
      onchoose={(choice) => page.operator.setZone(choice)}
    />
    <p class="quiet small" data-testid="zone">
      Times are shown and typed in {currentZone()}.
      {#if zone.site && !isKnownZone(zone.site)}This browser does not know the site’s zone, {zone.site}.{/if}
    </p>
    <span>Internals</span>
    <Check
      text="terms, epochs, fences and log indexes"
      checked={page.operator.hasInternals}
      onchange={(isOn) => page.operator.setInternals(isOn)}
    />
    <span>Alarm line</span>
    <Check
      text="below every page"
      checked={page.operator.hasAlarmLine}
      onchange={(isOn) => page.operator.setAlarmLine(isOn)}
    />
    <span>Sound</span>
    <Check
      text="play alarm sounds"
      checked={page.operator.hasSound}
      onchange={(isOn) => page.operator.setSound(isOn)}
    />
    <span>Keys</span>
    <span>
      <Check
        text="single-key shortcuts"
        checked={page.operator.hasKeys}
        onchange={(isOn) => page.operator.setKeys(isOn)}
      />
      <button type="button" onclick={() => closeAndRun(onhelp)}>Show keys</button>
    </span>
    <p class="quiet small">Stored in this browser. Your name is recorded with every operation.</p>
    <button class="primary">Done</button>
  </form>
</dialog>

<style>
  dialog {
    width: min(400px, 100vw);
    padding: 16px;
  }
  form {
    display: grid;
    grid-template-columns: 80px minmax(0, 1fr);
    align-items: center;
    gap: 10px 12px;
  }
  .both,
  form > span:last-of-type {
    display: flex;
    justify-content: space-between;
    align-items: center;
  }
  .both {
    flex-wrap: wrap;
    gap: 6px;
  }
  .both span {
    flex: auto;
  }
  p {
    grid-column: 1 / -1;
  }
  .primary {
    justify-self: start;
  }
</style>
