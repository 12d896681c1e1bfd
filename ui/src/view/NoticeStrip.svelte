<!--
  Notices that last as long as the page's mode have rows at the top. Notices that can appear at any
  moment share the status bar, whose space is reserved, so that they neither move nor cover a
  control.
-->
<script lang="ts">
  import { formatZonedClock } from '../format/time';
  import {
    expiryNotice,
    type Notice,
    noticesOf,
    outdatedNotice,
    NO_AUTH_NOTICE,
    replayNotice,
    describeRechecked,
    remoteNotice,
    trustNotice,
    versionNotice,
  } from './notices';
  import type { AppState } from '../state/page.svelte';
  import { outdated } from './parts/outdated';
  import { formatUrlTime } from './route';

  interface Props {
    page: AppState;
    place: 'top' | 'bar';
    /** The replay time (UTC), or undefined for live data. */
    replayMs: number | undefined;
    onlogin?: () => void;
  }
  let { page, place, replayMs, onlogin }: Props = $props();

  const MINUTE = 60_000;

  /**
   * Dismissed notices. The relay notice can be dismissed because relaying is normal behind a proxy,
   * and the top bar still shows it.
   */
  let dismissed = $state.raw<readonly string[]>([]);

  const { me, isLocked, isRemote, isExposed } = $derived(page.access);

  const valuesAt = $derived.by(() => {
    void page.site.ms;
    if (page.tags.snapshots === 0 || (place === 'top' && !isRemote)) return '';
    const newest = page.tags.store.times.reduce((a, b) => Math.max(a, b), 0);
    return newest > 0 ? `${formatZonedClock(newest)}` : '';
  });
  // An uninitialized site has no leader to lose. The page shows setup instructions instead.
  const isUninitialized = $derived(page.site.cluster?.initialised === false);
  const notices = $derived.by((): Notice[] => {
    const { link, ms, version, firstVersion } = page.site;
    if (place === 'top') {
      const modes = [
        replayMs !== undefined && replayNotice(replayMs, ms),
        isRemote ? remoteNotice(valuesAt) : isExposed && NO_AUTH_NOTICE,
      ];
      return modes.filter((notice) => notice !== false);
    }
    const all = [
      me && expiryNotice(me, ms),
      // The remote view always relays, so that needs no notice.
      ...(isUninitialized || isLocked
        ? []
        : noticesOf(isRemote ? { ...link, via: '' } : link, page.now(), valuesAt)),
      me?.caFingerprint &&
        link.isOnlyReachable &&
        link.phase === 'live' &&
        page.base.startsWith('https:') &&
        trustNotice(me.caFingerprint),
      outdated.size > 0 && outdatedNotice(outdated.values()),
      version !== firstVersion && versionNotice(version),
    ];
    return all.flatMap((notice) => (notice && !dismissed.includes(notice.id) ? [notice] : []));
  });
  const stepReplay = (ms: number) => page.address.go({ past: formatUrlTime((replayMs ?? 0) + ms) });

  function openOnLeader(event: MouseEvent) {
    event.preventDefault();
    void page.moveTo(page.site.link.url);
  }

  let isExpanded = $state(false);
  $effect(() => {
    if (notices.length === 0) isExpanded = false;
  });
</script>

{#if place === 'bar' && notices.length > 0 && !page.address.route.kiosk}
  <button
    class="expand ghost"
    aria-label="Full notices"
    title="Full notices"
    aria-expanded={isExpanded}
    onclick={() => (isExpanded = !isExpanded)}
  >
    …
  </button>
{/if}
{#each notices as { kind, id, title, detail, link } (id)}
  <div
    class={['strip', kind, { bar: place === 'bar' }]}
    role={kind === 'urgent' ? 'alert' : 'status'}
    data-testid="notice-{id}"
  >
    <span class="mark" aria-hidden="true">
      {kind === 'urgent' ? '!' : kind === 'warning' ? '△' : id === 'past' ? '◷' : '↔'}
    </span>
    <!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll a long text) -->
    <p tabindex={place === 'bar' ? 0 : undefined}>
      <b>{title}</b>
      {detail}
      {#if link}<a
          href={new URL(link.url, `${page.base}/`).href}
          onclick={id === 'origin' ? openOnLeader : undefined}
        >
          {link.text}
        </a>.{/if}
      {#if id === 'switched' && page.site.switches[0]}{describeRechecked(
          page.commands.flows.values(),
          page.site.switches[0],
        )}{/if}
    </p>
    {#if id === 'idle' || id === 'ending'}
      <button onclick={id === 'idle' ? page.access.renew : onlogin}>
        {id === 'idle' ? 'Stay logged in' : 'Log in again'}
      </button>
    {:else if id === 'relay' || id === 'trust'}
      <button onclick={() => (dismissed = [...dismissed, id])}>Dismiss</button>
    {:else if id === 'switched'}
      <button onclick={() => page.dismissSwitch()}>Dismiss</button>
    {:else if id === 'past' && replayMs !== undefined}
      <span class="steps">
        <button title="A minute earlier" onclick={() => stepReplay(-MINUTE)}>−1 min</button>
        <button
          title="A minute later"
          disabled={replayMs + MINUTE >= page.site.ms}
          onclick={() => stepReplay(MINUTE)}
        >
          +1 min
        </button>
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
    margin-right: 8px;
  }
  a {
    overflow-wrap: anywhere;
  }
  p {
    flex: 1 1 16em;
  }
  .bar {
    flex: 1 1 auto;
    flex-wrap: nowrap;
    min-width: min(90%, 340px);
    padding-block: 0;
    border-bottom: 0;
  }
  .bar p {
    max-height: 36px;
    overflow-y: auto;
    line-height: 18px;
  }
  .bar button {
    flex: none;
  }
  .expand {
    flex: none;
    min-height: 36px;
  }
  .expand[aria-expanded='true'] ~ .bar p,
  :global(.kiosk) .bar p {
    max-height: none;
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
