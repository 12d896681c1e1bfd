<!-- The worst alarms, each with its value and limit. In a narrow container, each row is a card. -->
<script lang="ts">
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { formatClock, formatZonedClock } from '../../format/time';
  import { describeAlarm } from '../../format/alarm';
  import Link from '../parts/Link.svelte';
  import Panel from '../parts/Panel.svelte';
  import AlarmRow from './AlarmRow.svelte';

  interface Props {
    page: AppState;
    /** Sorted worst first. */
    alarms: readonly AlarmStatus[];
    /** Maximum number of rows. */
    limit: number;
  }
  let { page, alarms, limit }: Props = $props();

  const { query } = $derived(page.alarms);
  const shelved = $derived(page.alarms.all.filter(({ shelf }) => shelf));
  const title = $derived(query.data === undefined ? 'Alarms' : alarms.length > 0 ? 'Active alarms, worst first' : 'No active alarms');
</script>

<Panel {title} subtitle={query.error && query.data ? `as of ${formatZonedClock(query.fetchedMs)}` : ''}>
  {#if query.data === undefined}
    <p class="quiet">{query.error ? 'Unknown. Retrying.' : 'Loading …'}</p>
  {:else if alarms.length > 0}
    <div class="fit">
      <table>
        <thead>
          <tr>
            <th scope="col"><span class="sr-only">Priority</span></th>
            <th scope="col">Alarm</th>
            <th scope="col" class="figure">Value</th>
            <th scope="col"><span class="sr-only">Unit</span></th>
            <th scope="col">Limit</th>
            <th scope="col">Since</th>
            <th scope="col">Acknowledged</th>
          </tr>
        </thead>
        <tbody>
          {#each alarms.slice(0, limit) as alarm (alarm.alarm)}<AlarmRow {page} {alarm} />{/each}
        </tbody>
      </table>
    </div>
    {#if alarms.length > limit}
      <p><Link {page} to={{ page: 'alarms' }}>{alarms.length - limit} more</Link></p>
    {/if}
  {:else}
    {#each shelved as { alarm, shelf } (alarm)}
      {@const { displayName, source } = describeAlarm(alarm, page.config.site)}
      <p>
        <span class="quiet">{formatClock(Number((shelf?.untilUnixNs ?? 0n) / 1_000_000n)).slice(0, 5)}</span>
        {displayName} <span class="quiet">{source} will be unshelved</span>
      </p>
    {/each}
  {/if}
</Panel>

<style>
  .fit {
    container-type: inline-size;
  }
  table {
    width: 100%;
    border-collapse: collapse;
  }
  th {
    padding: 0 6px 2px;
    border-bottom: 1px solid var(--line);
    font-size: 12px;
    font-weight: 400;
    text-align: left;
    color: var(--ink2);
  }
  th:first-child {
    width: 40px;
  }
  .figure {
    padding-right: 0;
    text-align: right;
  }
  @container (max-width: 620px) {
    thead {
      position: absolute;
      clip-path: inset(50%);
    }
    table,
    tbody {
      display: block;
    }
  }
</style>
