<!-- Notices about the connection, the session and replay, one per row. It has no height if there are none. -->
<script lang="ts">
  import { formatZonedClock } from '../format/time';
  import {
    expiryNotice,
    noticesOf,
    NO_AUTH_NOTICE,
    replayNotice,
    describeRechecked,
    remoteNotice,
    trustNotice,
    versionNotice,
  } from './notices';
  import type { AppState } from '../state/page.svelte';
  import { formatUrlTime } from './route';

  /** `replayMs` is the replay time (UTC), or undefined for live data. */
  let { page, replayMs, onlogin }: { page: AppState; replayMs: number | undefined; onlogin: () => void } = $props();

  const MINUTE = 60_000;

  /** Dismissed notices. The relay notice can be dismissed because relaying is normal behind a proxy, and the top bar still shows it. */
  let dismissed = $state.raw<readonly string[]>([]);

  const { me, isLocked, isRemote, isExposed } = $derived(page.access);

  const valuesAt = $derived.by(() => {
    void page.site.ms;
    if (page.tags.snapshots === 0) return '';
    const newest = page.tags.store.times.reduce((a, b) => Math.max(a, b), 0);
    return newest > 0 ? `${formatZonedClock(newest)}` : '';
  });
  // An uninitialized site has no leader to lose. The page shows setup instructions instead.
  const isUninitialized = $derived(page.site.cluster?.initialised === false);
  const notices = $derived.by(() => {
    const { link, ms, version, firstVersion } = page.site;
    const all = [
      replayMs !== undefined && replayNotice(replayMs, ms),
      isRemote ? remoteNotice(valuesAt) : isExposed && NO_AUTH_NOTICE,
      // The remote view always relays, so that needs no notice.
      ...(isUninitialized || isLocked ? [] : noticesOf(isRemote ? { ...link, via: '' } : link, page.now(), valuesAt)),
      me?.caFingerprint && link.isOnlyReachable && link.phase === 'live' && page.base.startsWith('https:') && trustNotice(me.caFingerprint),
      me && expiryNotice(me, ms),
      version !== firstVersion && versionNotice(version),
    ];
    return all.flatMap((notice) => (notice && !dismissed.includes(notice.id) ? [notice] : []));
  });
  const stepReplay = (ms: number) => page.address.go({ past: formatUrlTime((replayMs ?? 0) + ms) });

  function openOnLeader(event: MouseEvent) {
    event.preventDefault();
    void page.moveTo(page.site.link.url);
  }
</script>

{#each notices as { kind, id, title, detail, link } (id)}
  <div class="strip {kind}" role={kind === 'urgent' ? 'alert' : 'status'} data-testid="notice-{id}">
    <span class="mark" aria-hidden="true">{kind === 'urgent' ? '!' : kind === 'warning' ? '△' : id === 'past' ? '◷' : '↔'}</span>
    <b>{title}</b>
    <span
      >{detail}
      {#if link}<a href={new URL(link.url, `${page.base}/`).href} onclick={id === 'origin' ? openOnLeader : undefined}>{link.text}</a
        >.{/if}</span
    >
    {#if id === 'idle' || id === 'ending'}
      <span class="gap"></span>
      <button onclick={id === 'idle' ? page.access.renew : onlogin}>{id === 'idle' ? 'Stay logged in' : 'Log in again'}</button>
    {:else if id === 'relay' || id === 'trust'}
      <span class="gap"></span>
      <button onclick={() => (dismissed = [...dismissed, id])}>Dismiss</button>
    {:else if id === 'switched'}
      {#if page.site.switches[0]}{describeRechecked(page.commands.flows.values(), page.site.switches[0])}{/if}
      <span class="gap"></span>
      <button onclick={() => page.dismissSwitch()}>Dismiss</button>
    {:else if id === 'past' && replayMs !== undefined}
      <span class="steps">
        <button title="A minute earlier" onclick={() => stepReplay(-MINUTE)}>−1 min</button>
        <button title="A minute later" disabled={replayMs + MINUTE >= page.site.ms} onclick={() => stepReplay(MINUTE)}>+1 min</button>
        <button class="primary" onclick={() => page.address.go({ past: '' })}>Back to now</button>
      </span>
    {/if}
  </div>
{/each}

<style>
  .strip {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 4px 12px;
    padding: 4px 12px 4px 8px;
    min-height: 36px;
    background: var(--panel);
    border-bottom: 1px solid var(--line);
    border-left: 6px solid var(--ink2);
  }
  .warning {
    border-left-color: var(--p2);
  }
  .urgent {
    border-left-color: var(--p1);
  }
  .urgent .mark {
    border: 1.5px solid var(--p1);
    color: var(--p1);
  }
  b {
    max-width: calc(100% - 30px);
  }
  a {
    overflow-wrap: anywhere;
  }
  .gap {
    flex: 1;
  }
  .steps {
    display: flex;
    gap: 6px;
    margin-left: auto;
  }
  button {
    min-height: 24px;
    padding: 1px 8px;
  }
</style>
