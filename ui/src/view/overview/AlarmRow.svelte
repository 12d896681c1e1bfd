<!-- One row of the alarm list. Its tag opens beside the list, or on its own page on a phone. -->
<script lang="ts">
  import { numberOf } from '../../data/store';
  import { formatMeasured } from '../../command/entry';
  import { describeLiveAlarm, priorityOf, tagOfAlarm } from '../../format/alarm';
  import { describeLimit } from '../../format/limit';
  import { formatUnit } from '../../format/number';
  import { formatClock } from '../../format/time';
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Acknowledge from '../parts/Acknowledge.svelte';
  import Link from '../parts/Link.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import { phone } from '../parts/phone';

  let { page, alarm }: { page: AppState; alarm: AlarmStatus } = $props();

  const tag = $derived(tagOfAlarm(alarm.alarm));
  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => tag);
  const description = $derived(describeLiveAlarm(alarm, page.config.site));
  const priority = $derived(priorityOf(alarm.priority));
  const formatMinute = (unixNs: bigint | undefined) =>
    formatClock(Number((unixNs ?? 0n) / 1_000_000n)).slice(0, 5);

  /** Show the live value if it is good, and otherwise the value that raised the alarm. */
  const isLive = $derived(live.shown?.trust === 'good');
  const value = $derived(
    isLive ? live.shown?.value : alarm.value && formatMeasured(alarm.value, page.config.tagOf(tag)),
  );
  const config = $derived(
    page.config.tagOf(tag)?.alarms.find(({ name }) => alarm.alarm.endsWith(`/${name}`)),
  );
  const limit = $derived(
    config && describeLimit(config, isLive ? live.number : numberOf(alarm.value), '', alarm.active),
  );
</script>

<tr class={{ chosen: tag !== '' && page.address.route.subject === tag }}>
  <td>
    {#if priority}<PriorityMark {priority} unacknowledged={!alarm.acknowledged} />{/if}
  </td>
  <td class="name">
    {#if tag}<Link {page} to={phone.current ? { page: 'tags', subject: tag } : { subject: tag }}>
        <b>{description.displayName}</b>
      </Link>{:else}<b>{description.displayName}</b>{/if}
    <span class="quiet">{description.source}</span>
  </td>
  <td class={['figure', { old: !isLive }]}>{tag ? (value ?? '—') : ''}</td>
  <td class="unit quiet">{tag ? formatUnit(alarm.unit) : ''}</td>
  <td class="limit">{alarm.active ? limit : `normal since ${formatMinute(alarm.sinceUnixNs)}`}</td>
  <td class="since quiet">{formatMinute(alarm.raisedUnixNs)}</td>
  <td class="action"><Acknowledge {page} {alarm} /></td>
</tr>

<style>
  td {
    height: 27px;
    padding: 1px 6px;
    border-bottom: 1px solid var(--track);
  }
  td:first-child {
    padding-left: 10px;
  }
  td:last-child {
    padding-right: 0;
  }
  .name :global(a) {
    text-decoration: none;
  }
  .figure {
    padding-right: 0;
    font-weight: 700;
    text-align: right;
  }
  .old {
    font-weight: 400;
    color: var(--bad);
  }
  .figure,
  .unit,
  .since,
  .action {
    white-space: nowrap;
  }
  .action :global(button) {
    min-height: 24px;
    padding: 0 8px;
  }
  .chosen {
    background: var(--bg);
    box-shadow: inset 4px 0 var(--ink);
  }
  /* Three lines: the name, the value and limit, and the time and button. */
  @container (max-width: 620px) {
    tr {
      display: grid;
      grid-template-columns: 34px max-content max-content minmax(0, 1fr) max-content;
      align-items: center;
      padding: 8px 0;
      border-bottom: 1px solid var(--track);
    }
    td {
      height: auto;
      padding: 0;
      border: 0;
    }
    td:first-child {
      padding-left: 4px;
    }
    .name {
      grid-column: 2 / -1;
    }
    .figure {
      grid-column: 2;
    }
    .unit {
      padding-left: 5px;
    }
    .limit {
      grid-column: 4 / -1;
      padding-left: 12px;
    }
    .since {
      grid-column: 2 / 5;
      grid-row: 3;
    }
    .since::before {
      content: 'since ';
    }
    .action {
      grid-column: 5;
      grid-row: 3;
    }
  }
  /* A screen's card of one column has no room for the time beside the button. */
  @container (max-width: 280px) {
    .name {
      overflow-wrap: anywhere;
    }
    .since,
    .action {
      grid-column: 2 / -1;
    }
    .action {
      grid-row: 4;
    }
  }
  @media (max-width: 699px) {
    .action :global(button) {
      min-height: 44px;
      padding: 3px 12px;
    }
  }
</style>
