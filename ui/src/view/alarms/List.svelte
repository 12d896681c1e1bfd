<!--
  The alarm table. The selected alarm expands in place. In a narrow container, each row is a card.
-->
<script lang="ts">
  import { describeLiveAlarm, priorityOf, tagOfAlarm } from '../../format/alarm';
  import { formatUnit } from '../../format/number';
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Acknowledge from '../parts/Acknowledge.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import Details from './Details.svelte';
  import type { Group } from './groups';
  import Value from './Value.svelte';
  import { describeCondition, formatWhen, msOf, describeOpError } from './describe';

  interface Props {
    page: AppState;
    groups: readonly Group[];
    /** The path of the expanded alarm, or an empty string. */
    chosen: string;
    isReadOnly: boolean;
    /** The ticked alarms, in the state that they had when they were ticked. */
    ticked: ReadonlyMap<string, AlarmStatus>;
    onchoose: (alarm: string) => void;
    /** Called to show all alarms of a group. */
    onmore: (group: string) => void;
    ontick: (ticked: ReadonlyMap<string, AlarmStatus>) => void;
    /** Called with the alarms whose rows are fully visible. */
    onview: (inView: ReadonlySet<string>) => void;
  }
  let { page, groups, chosen, isReadOnly, ticked, onchoose, onmore, ontick, onview }: Props =
    $props();

  const COLUMN_COUNT = 8;

  let table = $state<HTMLElement>();
  let details = $state<Details>();
  /** The visible rows, and whether each is fully visible. */
  let inView = $state.raw<ReadonlyMap<string, boolean>>(new Map());

  // Only visible rows are subscribed, and only fully visible ones can be acknowledged in bulk.
  const tags = $derived([...inView.keys()].map(tagOfAlarm).filter((tag) => tag !== ''));
  $effect(() => page.tags.subscribe(tags));
  $effect(() =>
    onview(
      new Set([...inView].flatMap(([alarm, isFullyVisible]) => (isFullyVisible ? [alarm] : []))),
    ),
  );

  const FULLY_VISIBLE = 0.99;
  const observer = new IntersectionObserver(
    (changes) => {
      const next = new Map(inView);
      for (const { target, isIntersecting, intersectionRatio } of changes) {
        const { alarm = '' } = (target as HTMLElement).dataset;
        if (isIntersecting) next.set(alarm, intersectionRatio >= FULLY_VISIBLE);
        else next.delete(alarm);
      }
      inView = next;
    },
    { threshold: [0, FULLY_VISIBLE] },
  );
  function trackVisibility(row: HTMLElement) {
    const { alarm = '' } = row.dataset;
    observer.observe(row);
    return () => {
      observer.unobserve(row);
      inView = new Map([...inView].filter(([each]) => each !== alarm));
    };
  }

  export const acknowledge = (): void => void details?.acknowledge();
  export const shelve = (): void => details?.shelve();
  export function reveal(): void {
    table?.querySelector('tr.open')?.scrollIntoView({ block: 'nearest' });
  }

  function onTick(alarm: AlarmStatus, isTicked: boolean) {
    const next = new Map(ticked);
    if (isTicked) next.set(alarm.alarm, alarm);
    else next.delete(alarm.alarm);
    ontick(next);
  }
</script>

{#snippet row(alarm: AlarmStatus)}
  {const isOpen = $derived(alarm.alarm === chosen)}
  {const config = $derived(page.config.alarmOf(alarm.alarm))}
  {const description = $derived(describeLiveAlarm(alarm, page.config.site))}
  {const priority = $derived(priorityOf(alarm.priority))}
  {const error = $derived(
    describeOpError(page.alarms.operations.get(alarm.alarm), alarm, config, page.site.ms),
  )}
  <tr class={{ open: isOpen }} data-alarm={alarm.alarm} {@attach trackVisibility}>
    <td class="priority">
      {#if priority}<PriorityMark {priority} unacknowledged={!alarm.acknowledged} />{/if}
    </td>
    <td class="name">
      <button aria-expanded={isOpen} onclick={() => onchoose(isOpen ? '' : alarm.alarm)}>
        <b>{description.displayName}</b> <span class="quiet">{description.source}</span>
      </button>
    </td>
    <td class="value"><Value {page} tag={tagOfAlarm(alarm.alarm)} /></td>
    <td class="unit quiet">{formatUnit(alarm.unit)}</td>
    <td class="limit">
      {alarm.badQuality ? 'bad quality' : describeCondition(alarm, config, page.site.ms)}
    </td>
    <td class="since quiet">{formatWhen(msOf(alarm.raisedUnixNs), page.site.ms)}</td>
    <td class="seen">
      {#if isReadOnly || isOpen}<span class="quiet">
          {alarm.acknowledged
            ? alarm.acknowledgedBy
              ? `by ${alarm.acknowledgedBy}`
              : 'yes'
            : 'not yet'}
        </span>
      {:else}<Acknowledge {page} {alarm} isCompact />{/if}
    </td>
    <td class="tick">
      {#if !isReadOnly && !isOpen && !alarm.acknowledged}
        <input
          type="checkbox"
          aria-label="Tick {description.displayName} at {description.source}"
          checked={ticked.has(alarm.alarm)}
          onchange={(event) => onTick(alarm, event.currentTarget.checked)}
        />
      {/if}
    </td>
  </tr>
  {#if isOpen}
    <tr class="detail">
      <td colspan={COLUMN_COUNT}>
        <Details {page} {alarm} {config} {isReadOnly} {error} bind:this={details} />
      </td>
    </tr>
  {:else if error}
    <tr class="error-row"><td colspan={COLUMN_COUNT}><span role="alert">{error}</span></td></tr>
  {/if}
{/snippet}

<table bind:this={table}>
  <thead>
    <tr>
      <th scope="col"><span class="sr-only">Priority</span></th>
      <th scope="col">Alarm</th>
      <th scope="col" class="value">Value</th>
      <th scope="col"><span class="sr-only">Unit</span></th>
      <th scope="col">Limit</th>
      <th scope="col">Since</th>
      <th scope="col">Acknowledged</th>
      <th scope="col"><span class="sr-only">Tick</span></th>
    </tr>
  </thead>
  {#each groups as { name, count, first, shown } (name)}
    <tbody>
      {#if name}
        <tr class="group">
          <th colspan={COLUMN_COUNT} scope="rowgroup">
            {name.split('/')[1]}
            <span class="quiet">
              {name.split('/')[0]}, {count}
              {count === 1 ? 'alarm' : 'alarms'}{#if first && count > 1}, the first: {describeLiveAlarm(
                  first,
                  page.config.site,
                ).displayName} at
                {formatWhen(msOf(first.raisedUnixNs), page.site.ms)}{/if}
            </span>
          </th>
        </tr>
      {/if}
      {#each shown as alarm (alarm.alarm)}{@render row(alarm)}{/each}
      {#if shown.length < count}
        <tr class="more">
          <td></td>
          <td colspan={COLUMN_COUNT - 1}>
            <button onclick={() => onmore(name)}>{count - shown.length} more</button>
          </td>
        </tr>
      {/if}
    </tbody>
  {/each}
</table>

<style>
  table {
    width: 100%;
    border-collapse: collapse;
  }
  th {
    padding: 2px 6px;
    font-size: 12px;
    font-weight: 400;
    text-align: left;
    color: var(--ink2);
    border-bottom: 1px solid var(--line);
  }
  td {
    height: 31px;
    padding: 2px 6px;
    border-bottom: 1px solid var(--track);
  }
  .priority {
    width: 40px;
    padding-left: 10px;
  }
  td button,
  td :global(button) {
    min-height: 24px;
    padding: 1px 8px;
  }
  .name button,
  .more button {
    display: block;
    width: 100%;
    padding: 1px 0;
    text-align: left;
    white-space: normal;
    background: none;
    border: 0;
  }
  .more button {
    text-decoration: underline;
    color: var(--ink2);
  }
  .value {
    padding-right: 0;
    text-align: right;
    white-space: nowrap;
  }
  td.value {
    font-weight: 700;
  }
  .name .quiet,
  .unit,
  .limit,
  .since,
  .seen {
    white-space: nowrap;
  }
  .tick {
    width: 24px;
    padding: 0;
  }
  input {
    display: block;
    min-height: 0;
    width: 18px;
    height: 18px;
    margin: 0;
  }
  .group th {
    padding-top: 8px;
    font-size: 13px;
    font-weight: 700;
    color: var(--ink);
  }
  .group span {
    font-weight: 400;
  }
  .open > td {
    border-bottom: 0;
  }
  .open > td,
  .detail > td {
    background: var(--bg);
  }
  .open > td:first-child,
  .detail > td {
    box-shadow: inset 4px 0 var(--ink);
  }
  .detail > td {
    padding: 2px 12px 12px 46px;
  }
  .error-row td {
    padding-left: 46px;
    box-shadow: inset 4px 0 var(--p2);
  }
  /* Three lines: the name, the value and limit, and the time and acknowledgement. */
  @container (max-width: 620px) {
    thead {
      display: none;
    }
    table,
    tbody {
      display: block;
    }
    tr {
      display: grid;
      grid-template-columns: 34px max-content max-content minmax(0, 1fr) max-content 24px;
      align-items: center;
      padding: 6px 0;
      border-bottom: 1px solid var(--track);
    }
    td {
      width: auto;
      height: auto;
      padding: 0;
      border: 0;
    }
    .priority {
      padding-left: 6px;
    }
    .name {
      grid-column: 2 / 7;
    }
    .value {
      grid-column: 2;
    }
    .unit {
      padding-left: 5px;
    }
    .limit {
      grid-column: 4 / 7;
      padding-left: 12px;
    }
    .since {
      grid-column: 2 / 5;
      grid-row: 3;
    }
    .since::before {
      content: 'since ';
    }
    .seen {
      grid-column: 5;
      grid-row: 3;
    }
    .tick {
      grid-column: 6;
      grid-row: 3;
      padding-left: 6px;
    }
    .open {
      background: var(--bg);
      border: 0;
      box-shadow: inset 4px 0 var(--ink);
    }
    .open > td {
      background: none;
    }
    .open > td:first-child {
      box-shadow: none;
    }
    .detail,
    .error-row,
    .group,
    .more {
      display: block;
    }
    .detail {
      padding: 0;
    }
    .detail > td {
      display: block;
      padding: 4px 10px 12px 14px;
    }
    .group th,
    .more td,
    .error-row td {
      display: block;
      padding-left: 10px;
      border: 0;
    }
    .more td:first-child {
      display: none;
    }
  }
  @media (max-width: 499px) {
    .seen :global(button) {
      min-height: 44px;
    }
  }
</style>
