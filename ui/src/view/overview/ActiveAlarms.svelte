<!-- The worst alarms, or the shelved ones if none is active. It is absent without either. -->
<script lang="ts">
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { formatClock, formatZonedClock } from '../../format/time';
  import { describeAlarm } from '../../format/alarm';
  import Panel from '../parts/Panel.svelte';
  import AlarmTable from './AlarmTable.svelte';

  interface Props {
    page: AppState;
    /** Sorted worst first. */
    alarms: readonly AlarmStatus[];
    /** Whether the page shows the most urgent alarm elsewhere. */
    isRest: boolean;
    /** Maximum number of rows. */
    limit: number;
  }
  let { page, alarms, isRest, limit }: Props = $props();

  const { query } = $derived(page.alarms);
  const shelved = $derived(page.alarms.all.filter(({ shelf }) => shelf));
  const title = $derived.by(() => {
    if (query.data === undefined) return 'Alarms';
    if (isRest) return alarms.length > 0 ? 'Other active alarms' : 'No other active alarms';
    return alarms.length > 0 ? 'Active alarms' : 'No active alarms';
  });
  /** The status banner already says that nothing needs attention. */
  const isQuiet = $derived(!query.error && !isRest && alarms.length + shelved.length === 0);
</script>

{#if !isQuiet}
  <Panel
    {title}
    subtitle={query.error && query.data ? `as of ${formatZonedClock(query.fetchedMs)}` : ''}
  >
    {#if query.data === undefined}
      <p class="quiet">Unknown. Retrying.</p>
    {:else if alarms.length > 0}
      <AlarmTable {page} {alarms} {limit} />
    {:else if !isRest}
      {#each shelved as { alarm, shelf } (alarm)}
        {const { displayName, source } = $derived(describeAlarm(alarm, page.config.site))}
        <p>
          <span class="quiet">
            {formatClock(Number((shelf?.untilUnixNs ?? 0n) / 1_000_000n)).slice(0, 5)}
          </span>
          {displayName} <span class="quiet">{source} will be unshelved</span>
        </p>
      {/each}
    {/if}
  </Panel>
{/if}
