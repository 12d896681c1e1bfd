<!--
  One tag on a segment's card: marker, name, indicator and value. If the value is not good, the
  reason replaces the indicator.
-->
<script lang="ts">
  import { numberOf } from '../../data/store';
  import { priorityOf } from '../../format/alarm';
  import type { AppState } from '../../state/page.svelte';
  import Indicator from '../parts/Indicator.svelte';
  import Link from '../parts/Link.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import { phone } from '../parts/phone';

  // On a phone, the selected tag's history opens below it, and a second tap closes it.
  let { page, tag, name, device }: { page: AppState; tag: string; name: string; device: string } =
    $props();

  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => tag);
  const scale = $derived(page.config.scaleOf(tag));
  const alarm = $derived(page.alarms.byTag.get(tag));
  const priority = $derived(alarm && priorityOf(alarm.priority));
  const trust = $derived(live.shown?.trust ?? 'bad');
  const qualityText = $derived(
    trust === 'stale' ? `${live.shown?.age} old` : (live.shown?.quality ?? 'Not received'),
  );
  const isChosen = $derived(page.address.route.subject === tag);
</script>

<div
  class={['row', trust, { chosen: isChosen }]}
  title={live.reading?.description ? `${tag}: ${live.reading.description}` : tag}
>
  <span>
    {#if priority}<PriorityMark {priority} unacknowledged={!alarm?.acknowledged} />
    {:else if trust === 'bad'}<span class="mark bad" aria-hidden="true">?</span>{/if}
  </span>
  <Link
    {page}
    to={{ subject: isChosen && phone.current ? '' : tag }}
    class="name"
    aria-current={isChosen ? 'true' : undefined}
  >
    <!-- The device comes first, because it distinguishes tags with the same name. -->
    {#if device}{device} <span class="quiet">{name}</span>{:else}{name}{/if}
  </Link>
  {#if trust !== 'good'}
    <span class="why">{qualityText}</span>
  {:else if scale}
    <Indicator value={live.number} setpoint={numberOf(live.reading?.setpoint?.value)} {scale} />
  {:else}
    <span></span>
  {/if}
  <span class="figure">{live.shown?.value ?? '—'}</span>
  <span class="unit quiet">{live.shown?.unit ?? ''}</span>
</div>

<style>
  .row {
    position: relative;
    grid-column: 1 / -1;
    display: grid;
    grid-template-columns: subgrid;
    align-items: center;
    min-height: 23px;
  }
  .row > :global(.name) {
    padding: 2px 0;
    line-height: 1.2;
    overflow-wrap: anywhere;
    text-decoration: none;
  }
  /* The whole row is the link. */
  .row > :global(.name)::after {
    content: '';
    position: absolute;
    inset: 0 -6px;
  }
  .row:hover,
  .chosen {
    box-shadow: 0 0 0 100vmax var(--bg) inset;
  }
  .chosen {
    font-weight: 700;
  }
  .figure {
    font-weight: 700;
    text-align: right;
    white-space: nowrap;
  }
  .why {
    font-size: 12px;
    text-align: right;
    white-space: nowrap;
  }
  .stale .figure,
  .bad .figure,
  .uncertain .figure {
    font-weight: 400;
  }
  .why,
  .stale .figure,
  .bad .figure {
    color: var(--bad);
  }
  .uncertain .why {
    color: var(--p2);
  }
  @media (max-width: 699px) {
    .row {
      min-height: 44px;
    }
  }
</style>
