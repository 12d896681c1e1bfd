<!-- The top bar: site name, alarm counts, controlled segments, connection, site time and user. -->
<script lang="ts">
  import { isControlled } from '../data/controlled';
  import { formatClock, formatDate, formatSpan, zoneLabel } from '../format/time';
  import type { AppState } from '../state/page.svelte';
  import Icon from './parts/Icon.svelte';
  import PriorityMark from './parts/PriorityMark.svelte';

  let {
    page,
    onoperator,
    onreplay,
  }: { page: AppState; onoperator: () => void; onreplay: () => void } = $props();

  /**
   * A silence of the leader is shown from this length on, in ms. A heartbeat arrives every 200 ms.
   */
  const QUIET_MS = 1_000;

  const { query } = $derived(page.alarms);
  const { counts, unacknowledged, shelved } = $derived(page.alarms.summary);
  const annunciated = $derived(counts.filter(({ count }) => count > 0));
  const alarmNote = $derived(
    [unacknowledged > 0 && `${unacknowledged} to acknowledge`, shelved > 0 && `${shelved} shelved`]
      .filter(Boolean)
      .join(', '),
  );

  const roles = $derived(
    [...new Set(page.access.me?.grants.map((grant) => grant.split('@')[0]))].join(', '),
  );

  const segments = $derived(page.site.cluster?.segments ?? []);
  const controlled = $derived(
    segments.filter((segment) => page.site.cluster && isControlled(segment, page.site.cluster))
      .length,
  );

  /**
   * The state of the connection, and the details that are shown only to users who have asked for
   * internals.
   */
  const link = $derived.by(() => {
    const { phase, node, via, term, sinceMs, reachable, known } = page.site.link;
    if (page.access.isLocked) return { label: 'Not logged in' };
    if (phase === 'connecting') return { label: reachable > 0 ? 'No leader' : 'Connecting …' };
    if (phase === 'lost') return { label: `Leader lost, ${reachable} of ${known} nodes` };
    // The remote view is always updated twice a second.
    const slowHz = page.access.isRemote ? undefined : page.site.slowHz;
    const delay = sinceMs >= QUIET_MS ? `, no update for ${formatSpan(sinceMs)}` : '';
    return {
      label: `Connected${slowHz ? `, slow link (${slowHz.toFixed(1)} Hz)` : delay}`,
      title: `${node} is the leader`,
      internals: `: ${node} leads, term ${term}${via ? `, via ${via}` : ''}, ${Math.round(sinceMs)} ms`,
    };
  });
</script>

<header>
  <svg class="logo" viewBox="0 0 16 16" aria-hidden="true">
    <rect width="16" height="16" rx="4" /><path d="M3 9h2l2-5 2 8 2-5h2" />
  </svg>
  <b class="site">{page.site.cluster?.siteName || 'Labkeeper'}</b>
  {#if query.data === undefined}
    <span class="quiet">{query.error ? 'Alarms unknown' : ''}</span>
  {:else}
    <span class={['counts', { old: query.error }]} role="group" aria-label="Alarms">
      {#each annunciated as { priority, count } (priority)}<span>
          <PriorityMark {priority} small />{count}
        </span>{:else}<span class="none">No alarms</span>{/each}
      {#if query.error}<span class="none">as of {formatClock(query.fetchedMs)}</span>{/if}
    </span>
    {#if alarmNote}<span class="quiet wide">{alarmNote}</span>{/if}
  {/if}
  {#if segments.length > 0}
    <span
      class={[
        'wide',
        { quiet: controlled === segments.length, short: controlled < segments.length },
      ]}
    >
      {page.site.isFresh
        ? `${controlled} of ${segments.length} segments controlled`
        : 'Owners unknown'}
    </span>
  {/if}
  {#if page.sound.isBlocked}
    <button class="who muted" title="The browser blocks alarm sounds until you click on the page">
      Muted
    </button>
  {/if}
  <span class="gap"></span>
  <span
    class={['link', { short: page.site.link.phase === 'lost' }]}
    data-testid="link"
    title={link.title}
  >
    {link.label}<span class="quiet internals" hidden={!page.operator.hasInternals}>
      {link.internals}
    </span>
  </span>
  <button
    class="who"
    title="{formatDate(page.site.ms)}{page.access.isRemote ? '' : '. See all pages at a past time'}"
    onclick={onreplay}
  >
    <Icon name="history" /><time>{formatClock(page.site.ms)}</time>
    {zoneLabel(page.site.ms)}
  </button>
  <button class="who" title="Your name and settings" onclick={onoperator}>
    <Icon name="user" />{page.operator.name || (page.access.isRemote ? 'Guest' : 'Your name?')}<span
      class="wide quiet"
    >
      {roles}
    </span>
  </button>
</header>

<style>
  header {
    grid-area: top;
    display: flex;
    align-items: center;
    gap: 0 20px;
    min-height: 42px;
    padding: 0 12px;
    background: var(--panel);
    border-bottom: 1px solid var(--line);
    white-space: nowrap;
  }
  .logo {
    flex: none;
    width: 22px;
    margin: 0 -12px 0 -1px;
    fill: var(--ink);
  }
  .logo path {
    fill: none;
    stroke: var(--panel);
    stroke-width: 1.3;
    stroke-linecap: round;
    stroke-linejoin: round;
  }
  .site {
    font-size: 14px;
  }
  /* Long texts are shortened, because another row would move the whole page. */
  .site,
  .wide,
  .link {
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .counts,
  .counts span {
    display: flex;
    align-items: center;
    gap: 12px;
    font-weight: 700;
  }
  .counts span {
    gap: 4px;
  }
  .counts .none {
    font-weight: 400;
    color: var(--ink2);
  }
  .old {
    opacity: 0.8;
  }
  .old .none {
    color: var(--ink);
  }
  .who span:empty {
    display: none;
  }
  .who span::before {
    content: '· ';
  }
  .gap {
    flex: 1;
  }
  .short {
    color: var(--p2);
    font-weight: 700;
  }
  time {
    color: var(--ink);
  }
  .who {
    min-height: 24px;
    padding: 1px 4px;
    border-color: transparent;
    background: none;
    color: var(--ink2);
  }
  .who:hover {
    background: var(--hover);
  }
  @media (max-width: 1199px) {
    header {
      column-gap: 14px;
    }
    .logo {
      margin-right: -6px;
    }
    .wide.quiet {
      display: none;
    }
  }
  @media (max-width: 799px) {
    .internals {
      display: none;
    }
  }
  @media (max-width: 699px) {
    .muted,
    .who :global(svg) {
      display: none;
    }
    header {
      flex-wrap: wrap;
      gap: 2px 12px;
      padding: 6px 12px;
      font-size: 13px;
    }
    .gap {
      flex: 0 0 100%;
    }
    .site,
    .wide {
      flex: 1;
      max-width: max-content;
    }
    .link {
      flex: 1;
    }
    .who {
      padding: 1px 0;
    }
  }
</style>
