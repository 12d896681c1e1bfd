<!-- A writable tag: its readback, its setpoint and its controls. -->
<script lang="ts">
  import { describeOrigin, formatPresentSetpoint, isWritable } from '../../../command/entry';
  import { remarkOnSetpoint } from '../../../command/progress';
  import { numberOf } from '../../../data/store';
  import { titleOf } from '../../../format/alarm';
  import { formatUnit } from '../../../format/number';
  import type { Card } from '../../../gen/labkeeper/v1/screen_pb.js';
  import { Access } from '../../../gen/labkeeper/v1/site_pb.js';
  import type { AppState } from '../../../state/page.svelte';
  import Indicator from '../../parts/Indicator.svelte';
  import { LiveTag } from '../../parts/live.svelte';
  import Operate from '../../setpoint/Operate.svelte';
  import AlarmMark from './AlarmMark.svelte';
  import Reading from './Reading.svelte';

  let { page, card }: { page: AppState; card: Card } = $props();

  const tag = $derived(card.tag);
  const config = $derived(page.config.tagOf(tag));
  /** An action has no value of its own, so its counter is shown. */
  const sibling = $derived(config?.action?.probe || config?.verify?.readback);
  const configured = $derived(sibling ? tag.replace(/[^/]+$/, sibling) : tag);
  const readback = $derived(card.readback || configured);
  $effect(() => page.tags.subscribe([tag, configured, readback]));

  // svelte-ignore state_referenced_locally (`page` never changes)
  const own = new LiveTag(page, () => tag);
  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => readback);
  const { reading } = $derived(own);
  const setpoint = $derived(reading?.setpoint);
  /** A readback in another unit does not belong on the setpoint's scale. */
  const scale = $derived(
    live.reading?.unit === reading?.unit ? page.config.scaleOf(tag) : undefined,
  );
</script>

<div class="operate">
  <Operate {page} {tag} label="Controls of {tag}">
    {#snippet above()}
      {#if !config?.action || readback !== tag}
        <p>
          <Reading {live} isLarge />
          {#if readback !== tag}
            <span class="quiet small readback">{titleOf(readback, page.config.site)}</span>
            <AlarmMark {page} tag={readback} />
          {/if}
        </p>
      {/if}
      {#if scale}<Indicator
          value={live.number}
          setpoint={numberOf(setpoint?.value)}
          {scale}
          ends
        />{/if}
      {#if reading && !isWritable(reading)}
        <p class="quiet">This tag is read-only.</p>
      {:else if reading && !config?.action}
        <p class="quiet" data-testid="card-setpoint">
          {#if setpoint}
            Set to <b>{formatPresentSetpoint(reading)} {formatUnit(reading.unit)}</b>
            {remarkOnSetpoint(setpoint)}
            <span class="small">{describeOrigin(setpoint, page.site.ms)}</span>
          {:else if readback !== tag && reading.access === Access.READ_WRITE}
            <!-- The large value is another tag's, so the device's own setting would be missing. -->
            The device is set to <Reading live={own} />
          {:else}&nbsp;{/if}
        </p>
      {/if}
    {/snippet}
  </Operate>
</div>

<style>
  .operate,
  .operate > :global(section.card) {
    flex: 1;
    display: flex;
    padding: 0;
    border: 0;
    background: none;
    box-shadow: none;
  }
  .operate > :global(section > .buttons) {
    margin-top: auto;
  }
  .operate > :global(section > .buttons > *) {
    flex: 1;
    white-space: normal;
  }
  /* A screen has many of these cards, so none of their buttons is the primary one. */
  .operate > :global(section > .buttons > .primary:enabled) {
    border-color: var(--normal);
    background: var(--panel);
    color: inherit;
    font-weight: inherit;
  }
  .readback {
    display: inline-block;
  }
  b {
    color: var(--ink);
  }
</style>
