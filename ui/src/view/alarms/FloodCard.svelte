<!-- The flood summary: the number of alarms, the area with the most, and the first alarm. -->
<script lang="ts">
  import { describeAlarm } from '../../format/alarm';
  import { formatAge } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import type { Flood } from './performance';
  import { controllingNode, formatWhen } from './describe';

  let { page, flood, onopen }: { page: AppState; flood: Flood; onopen: (alarm: string) => void } =
    $props();

  const first = $derived(describeAlarm(flood.first, page.config.site));
  const owner = $derived(controllingNode(flood.first, page.site.cluster));
  const age = $derived(formatAge(page.site.ms - flood.beganMs));
</script>

<section class="card" aria-label="Flood">
  <div>
    <h2>Flood: {flood.count} alarms in {age}, {flood.areaCount} of them in {flood.area}.</h2>
    <p>
      Begin with the first one: <b>{first.displayName}</b> at <span>{first.source}</span>, {formatWhen(
        flood.beganMs,
        page.site.ms,
      )}.
    </p>
    {#if owner}<p class="quiet">{first.source} is controlled by {owner}.</p>{/if}
  </div>
  {#if page.alarms.all.some(({ alarm }) => alarm === flood.first)}
    <button class="primary" onclick={() => onopen(flood.first)}>Open the first</button>
  {/if}
</section>

<style>
  section {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: space-between;
    gap: 6px 12px;
    border-left: 6px solid var(--p1);
  }
  span {
    white-space: nowrap;
  }
  h2 {
    font-size: 19px;
    line-height: 26px;
  }
</style>
