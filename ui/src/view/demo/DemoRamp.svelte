<!-- The ramp of the demo's furnace, which goes on through a failover. -->
<script lang="ts">
  import { isRampActive, rampProgress } from '../../command/ramp';
  import { formatSetpoint } from '../../command/entry';
  import { RampState } from '../../gen/labkeeper/v1/command_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import Reading from '../screens/cards/Reading.svelte';
  import DemoCommand from './DemoCommand.svelte';

  let { page }: { page: AppState } = $props();

  const TAG = 'furnace/furnace-1/zone2_setpoint';
  /** A new ramp goes to the end that is further away, in °C. */
  const LOW = 550;
  const HIGH = 850;

  $effect(() => page.tags.subscribe([TAG]));
  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => TAG);

  const ramp = $derived(isRampActive(live.reading?.ramp) ? live.reading?.ramp : undefined);
  const progress = $derived((ramp && rampProgress(ramp, live.number)) || 0);
  const target = $derived(live.number > (LOW + HIGH) / 2 ? LOW : HIGH);
</script>

{#if live.reading}
  <div class="toolbar" role="group" aria-label="Furnace ramp">
    <span>Furnace setpoint</span>
    <Reading {live} isLarge />
    {#if ramp}
      <progress value={progress} aria-label="Progress of the ramp"></progress>
      <span class="quiet">
        {ramp.state === RampState.RAMPING ? '' : 'paused, '}to {formatSetpoint(ramp.target)} °C
      </span>
    {:else}
      <DemoCommand
        {page}
        text="Start a ramp"
        tag={TAG}
        value={{ kind: { case: 'number', value: target } }}
        rampPerS={0.1}
      />
    {/if}
  </div>
{/if}

<style>
  progress {
    flex: 1 1 60px;
    width: 60px;
    accent-color: var(--setpoint);
  }
</style>
