<!-- Leads a visitor through a trip: stop the cooling water, restore it, reset, and heat again. -->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import { LiveTrip } from '../parts/live-trip.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import ResetInterlock from '../parts/ResetInterlock.svelte';
  import Reading from '../screens/cards/Reading.svelte';
  import DemoCommand from './DemoCommand.svelte';

  let { page }: { page: AppState } = $props();

  const FLOW = 'furnace/furnace-1/water_flow';
  const VALVE = 'furnace/furnace-1/water_valve';
  const HEATERS = 'furnace/furnace-1/heaters_enabled';
  const INTERLOCK = 'cooling_water';

  /** The cooling water is missing if an earlier version created the demo. */
  const hasWater = $derived(page.config.tagOf(VALVE) !== undefined);
  $effect(() => (hasWater ? page.tags.subscribe([FLOW, VALVE, HEATERS]) : undefined));

  // svelte-ignore state_referenced_locally (`page` never changes)
  const [flow, valve, heaters] = [FLOW, VALVE, HEATERS].map((tag) => new LiveTag(page, () => tag));
  const isTripped = $derived(
    page.alarms.all.some(
      ({ alarm, active }) => active && alarm === `interlock/${INTERLOCK}/tripped`,
    ),
  );
  // svelte-ignore state_referenced_locally (`page` never changes)
  const trip = new LiveTrip(page, () => (isTripped ? INTERLOCK : ''));

  /** The visitor's next step. After a trip, the reset is offered before the heaters. */
  const next = $derived.by(() => {
    if (valve?.number === 0) return { text: 'Restore the cooling water', tag: VALVE, isOn: true };
    if (heaters?.number === 0) return { text: 'Switch the heaters on', tag: HEATERS, isOn: true };
    return { text: 'Stop the cooling water', tag: VALVE, isOn: false };
  });
</script>

{#if hasWater && flow}
  <div class="toolbar" role="group" aria-label="Cooling water">
    <span>Cooling water</span>
    <Reading live={flow} isLarge />
    <span class="push toolbar">
      {#if isTripped && next.tag === HEATERS}<ResetInterlock {page} status={trip.status} />
      {:else}<DemoCommand
          {page}
          text={next.text}
          tag={next.tag}
          value={{ kind: { case: 'boolean', value: next.isOn } }}
        />{/if}
    </span>
  </div>
{/if}
