<!-- The cells of one reading: alarm, name, indicator and value. -->
<script lang="ts">
  import { numberOf } from '../../data/store';
  import { priorityOf } from '../../format/alarm';
  import type { AppState } from '../../state/page.svelte';
  import Indicator from '../parts/Indicator.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';

  interface Props {
    page: AppState;
    tag: string;
    name: string;
    /** Whether there is room for the scale. */
    scaled: boolean;
    /** The normal range as text. Undefined if its column is hidden. */
    normal: string | undefined;
  }
  let { page, tag, name, scaled, normal }: Props = $props();

  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => tag);
  const { reading, shown } = $derived(live);
  const scale = $derived(page.config.scaleOf(tag));
  /** An action's own value is meaningless. */
  const value = $derived(page.config.tagOf(tag)?.action ? '' : shown?.value);
  const alarm = $derived(page.alarms.byTag.get(tag));
  const priority = $derived(alarm && priorityOf(alarm.priority));
</script>

<span role="rowheader" class="name" title={reading?.description}>
  <span class="slot">
    {#if alarm && priority}<PriorityMark {priority} unacknowledged={!alarm.acknowledged} />{/if}
  </span>
  <span class="cut">{name}</span>
</span>
{#if scaled}
  <span role="gridcell">
    {#if scale}<Indicator
        value={live.number}
        setpoint={numberOf(reading?.setpoint?.value)}
        {scale}
      />{/if}
  </span>
{/if}
<span role="gridcell" class="value {shown?.trust}" title={shown?.hint || undefined}>
  {#if shown?.glyph}<span class="mark {shown.trust}">
      {shown.glyph}<span class="sr-only">{shown.quality}</span>
    </span>{/if}
  {value}
</span>
<span role="gridcell" class="quiet">{shown?.unit}</span>
{#if normal !== undefined}<span role="gridcell" class="quiet">{normal}</span>{/if}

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
  .cut {
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .value {
    text-align: right;
    font-weight: 700;
  }
  .stale,
  .uncertain {
    font-weight: 400;
    color: var(--ink2);
  }
  .bad {
    font-weight: 400;
    color: var(--bad);
  }
</style>
