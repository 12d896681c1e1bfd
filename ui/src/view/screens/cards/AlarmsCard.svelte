<!-- The worst active alarms of the site, or of the card's tags and devices. -->
<script lang="ts">
  import { isAnnunciated, worstFirst } from '../../../data/alarms';
  import { tagOfAlarm } from '../../../format/alarm';
  import { formatZonedClock } from '../../../format/time';
  import type { AppState } from '../../../state/page.svelte';
  import AlarmTable from '../../overview/AlarmTable.svelte';
  import Icon from '../../parts/Icon.svelte';
  import { selectsAlarm } from '../selectors';

  let { page, selectors }: { page: AppState; selectors: readonly string[] } = $props();

  /** Maximum number of rows. The alarms page has all of them. */
  const ROWS_MAX = 6;

  const { query } = $derived(page.alarms);
  const selected = $derived(
    page.alarms.all.filter(
      (alarm) => selectors.length === 0 || selectors.some((each) => selectsAlarm(each, alarm)),
    ),
  );
  const alarms = $derived(worstFirst(selected));
  const hidden = $derived(
    selected.filter((alarm) => !isAnnunciated(alarm) && alarm.state !== 'normal').length,
  );
  const tags = $derived(alarms.slice(0, ROWS_MAX).flatMap(({ alarm }) => tagOfAlarm(alarm) || []));
  $effect(() => page.tags.subscribe(tags));
  const isStale = $derived(query.error !== '' || page.site.link.phase !== 'live');
</script>

{#if query.data === undefined}
  <p class="quiet">{query.error ? 'Unknown. Retrying.' : 'Loading …'}</p>
{:else}
  {#if isStale}<p class="stale">Not up to date. As of {formatZonedClock(query.fetchedMs)}:</p>{/if}
  {#if alarms.length > 0}<AlarmTable {page} {alarms} limit={ROWS_MAX} />
  {:else}<p class="none quiet"><Icon name="check" /> No active alarms</p>{/if}
  {#if hidden > 0}<p class="quiet small">{hidden} shelved, suppressed or out of service</p>{/if}
{/if}

<style>
  .none {
    margin: auto;
    padding: 8px 0;
  }
  .stale {
    color: var(--bad);
  }
</style>
