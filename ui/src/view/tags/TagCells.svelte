<!-- The cells of one row of the tag table. They update only when their own tag changes. -->
<script lang="ts">
  import { priorityOf } from '../../format/alarm';
  import { describeFencing } from '../../format/fencing';
  import type { AppState } from '../../state/page.svelte';
  import { RowSignal } from '../../state/rows.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import type { TagColumn } from './columns';
  import { noticesOfTag, formatReading, formatSetpointCell } from './reading';

  interface Props {
    page: AppState;
    id: number;
    visibleColumns: ReadonlySet<TagColumn>;
  }
  let { page, id, visibleColumns }: Props = $props();

  const signal = new RowSignal();
  $effect(() => page.tags.rows.watch(id, signal));

  const reading = $derived(page.tags.snapshots >= 0 ? page.tags.store.readings[id] : undefined);
  const shown = $derived.by(() => {
    void [signal.tick, page.tags.snapshots];
    return formatReading(page.tags.store, id, page.site.ms);
  });
  const setpoint = $derived(
    reading &&
      formatSetpointCell(
        reading,
        page.commands.flows.get(reading.tag),
        page.config.tagOf(reading.tag),
      ),
  );
  const alarm = $derived(page.alarms.byTag.get(reading?.tag ?? ''));
  const priority = $derived(alarm && priorityOf(alarm.priority));
  const name = $derived.by(() => {
    const tag = reading?.tag ?? '';
    const cut = tag.lastIndexOf('/') + 1;
    return { device: tag.slice(0, cut), leaf: tag.slice(cut) };
  });
</script>

<span
  role="rowheader"
  class="name"
  title={reading?.description ? `${reading.tag}: ${reading.description}` : reading?.tag}
>
  <span class="slot">
    {#if priority}<PriorityMark {priority} unacknowledged={!alarm?.acknowledged} />{/if}
  </span>
  <span class="device quiet">{name.device}</span><span class="own">{name.leaf}</span>
  {#if page.operator.pinned.includes(reading?.tag ?? '')}
    <svg viewBox="0 0 12 12" role="img" aria-label="pinned">
      <path d="M3 0h6L8 2v3l2 3H7l-1 4-1-4H2l2-3V2z" />
    </svg>
  {/if}
  {#if !visibleColumns.has('quality') && shown.trust !== 'good'}
    <span class="why {shown.trust}">
      {shown.trust === 'stale' ? `${shown.age} old` : shown.quality}
    </span>
  {/if}
</span>
{#if visibleColumns.has('title')}<span role="gridcell">{reading?.display?.title}</span>{/if}
<span role="gridcell" class="value {shown.trust}" data-testid="value">{shown.value}</span>
<span role="gridcell" class="unit quiet">{shown.unit}</span>
{#if visibleColumns.has('quality')}
  <span role="gridcell" class="quality {shown.trust}" title={shown.hint || undefined}>
    {#if shown.glyph}<span class="mark {shown.trust}" aria-hidden="true">{shown.glyph}</span>{/if}
    <span>{shown.quality}</span>
  </span>
{/if}
{#if visibleColumns.has('age')}<span role="gridcell" class="age quiet">{shown.age}</span>{/if}
{#if visibleColumns.has('setpoint')}
  <span
    role="gridcell"
    class="setpoint {setpoint?.kind}"
    title={(reading && noticesOfTag(reading).join(' ')) || undefined}
  >
    <span class="request">{setpoint?.value}</span>
    <span class="state">{setpoint?.state}</span>
  </span>
{/if}
{#if visibleColumns.has('owner')}<span role="gridcell" class="owner quiet">
    {reading?.owner || 'none'}
  </span>{/if}
{#if visibleColumns.has('fence')}
  <span
    role="gridcell"
    class="fence quiet"
    title={describeFencing(reading?.rung ?? '') || undefined}
  >
    {reading?.rung}
  </span>
{/if}

<style>
  .name {
    display: flex;
    align-items: center;
    min-width: 0;
  }
  .slot {
    flex: none;
    width: 27px;
  }
  /* If space is short, the device is truncated first, because its rows are adjacent. */
  .device {
    flex: 0 1 auto;
    min-width: 3em;
  }
  .own {
    flex: none;
    max-width: calc(100% - 3em - 27px);
    font-weight: 600;
  }
  .device,
  .own {
    overflow: hidden;
    text-overflow: ellipsis;
  }
  svg {
    flex: none;
    width: 12px;
    margin-left: 6px;
    fill: currentColor;
  }
  .why {
    flex: none;
    margin-left: auto;
    padding-left: 12px;
  }
  .value {
    text-align: right;
    font-weight: 600;
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .age {
    text-align: right;
  }
  .quality {
    display: flex;
    align-items: center;
    gap: 6px;
    color: var(--ink2);
  }
  .stale.value,
  .uncertain.value {
    font-weight: 400;
    color: var(--ink2);
  }
  .bad.value {
    font-weight: 400;
  }
  .bad {
    color: var(--bad);
  }
  .uncertain:not(.value) {
    color: var(--p2);
  }
  .setpoint {
    display: flex;
    gap: 8px;
  }
  .request {
    flex: 1;
    text-align: right;
  }
  .state {
    flex: none;
    width: 6.6em;
    color: var(--ink2);
  }
  :global(.stacked) .state {
    width: auto;
  }
  .moving .state {
    color: var(--setpoint);
    font-weight: 700;
  }
  .failed .state {
    color: var(--p1);
    font-weight: 700;
  }
  .held .state,
  .drifting .state {
    color: var(--p2);
    font-weight: 700;
  }
</style>
