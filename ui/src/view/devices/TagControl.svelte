<!-- One writable tag of a device: its measurement, its setpoint and its controls. -->
<script lang="ts">
  import { formatPresentSetpoint, describeOrigin } from '../../command/entry';
  import { remarkOnSetpoint } from '../../command/progress';
  import { isRampActive } from '../../command/ramp';
  import { formatUnit } from '../../format/number';
  import { describeTag } from '../../format/alarm';
  import type { AppState } from '../../state/page.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import Reading from '../screens/cards/Reading.svelte';
  import Operate from '../setpoint/Operate.svelte';

  interface Props {
    page: AppState;
    tag: string;
    /** The tag that shows the effect of this one. */
    measurement?: string | undefined;
    onleave: () => void;
  }
  let { page, tag, measurement = '', onleave }: Props = $props();

  let operate = $state<Operate>();
  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => tag);
  const { reading, shown } = $derived(live);
  const action = $derived(page.config.tagOf(tag)?.action);
  // svelte-ignore state_referenced_locally (`page` never changes)
  const probe = new LiveTag(page, () => tag.replace(/[^/]+$/, action?.probe || '-'));

  // svelte-ignore state_referenced_locally (`page` never changes)
  const measured = new LiveTag(page, () => measurement);

  /** Starts a draft if the tag accepts one. */
  export async function start(): Promise<void> {
    await operate?.start();
  }
  const name = $derived(describeTag(tag, page.config.site).displayName);
</script>

<Operate {page} {tag} label={name} {onleave} compact bind:this={operate}>
  {#snippet above()}
    <div class="head">
      {#if measured.shown}
        <span class="measured" data-testid="measured">
          {describeTag(measurement, page.config.site).displayName}
          <Reading live={measured} />
        </span>
      {/if}
      <h3>{name}</h3>
      {#if action}
        {#if probe.shown}<span data-testid="count">
            {probe.shown.value} <span class="quiet">so far</span>
          </span>{/if}
      {:else if reading && shown}
        {#if !isRampActive(reading.ramp)}
          <span class={shown.trust} title={shown.hint || undefined}>
            <b>{shown.value}</b>
            {shown.unit}
          </span>
        {/if}
        {#if reading.setpoint}
          <span class="quiet set">
            set to {formatPresentSetpoint(reading)}
            {formatUnit(reading.unit)}
            {remarkOnSetpoint(reading.setpoint)}
            {describeOrigin(reading.setpoint, page.site.ms)}
          </span>
        {/if}
      {/if}
    </div>
  {/snippet}
</Operate>

<style>
  .head {
    flex: 1;
    display: flex;
    flex-wrap: wrap;
    align-items: baseline;
    gap: 0 10px;
  }
  h3 {
    margin: 0;
    font-size: 13px;
  }
  .measured {
    flex: 0 1 45%;
    display: flex;
    flex-wrap: wrap;
    align-items: baseline;
    column-gap: 8px;
  }
  .set {
    flex-basis: 100%;
    overflow-wrap: anywhere;
  }
  .stale,
  .uncertain {
    color: var(--ink2);
  }
  .bad {
    color: var(--bad);
  }
</style>
