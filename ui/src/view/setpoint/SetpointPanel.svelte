<!-- The selected tag's value, limits, controls and history. -->
<script lang="ts">
  import {
    formatRange,
    formatPresentSetpoint,
    isWritable,
    describeOrigin,
  } from '../../command/entry';
  import { nameOfSetpoint } from '../../command/progress';
  import { scaleOf } from '../../data/bands';
  import { numberOf } from '../../data/store';
  import { titleOf } from '../../format/alarm';
  import { formatUnit } from '../../format/number';
  import ArrayPlot from '../parts/ArrayPlot.svelte';
  import Icon from '../parts/Icon.svelte';
  import Indicator from '../parts/Indicator.svelte';
  import type { AppState } from '../../state/page.svelte';
  import { describeFencing } from '../../format/fencing';
  import Operate from './Operate.svelte';
  import Link from '../parts/Link.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import Path from '../parts/Path.svelte';
  import Trend from '../parts/Trend.svelte';
  import TagAlarms from '../configure/TagAlarms.svelte';
  import AddToScreen from '../screens/AddToScreen.svelte';

  interface Props {
    page: AppState;
    tag: string;
    /** Called to move the focus back to the table. The panel stays open. */
    onleave: () => void;
    onclose: () => void;
  }
  let { page, tag, onleave, onclose }: Props = $props();

  let operate = $state<Operate>();
  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => tag);
  const { reading, shown } = $derived(live);
  const scale = $derived(
    page.config.scaleOf(tag) ??
      (reading && scaleOf({ limits: reading.limits, alarms: [], display: reading.display })),
  );
  const writable = $derived(reading !== undefined && isWritable(reading));
  const expression = $derived(page.config.tagOf(tag)?.expr);
  const isAction = $derived(page.config.tagOf(tag)?.action !== undefined);

  /** Focuses the input, once it is rendered. */
  export async function focusEntry(): Promise<void> {
    await operate?.focusEntry();
  }

  /** Starts a draft if the tag accepts one. */
  export async function start(): Promise<void> {
    await operate?.start();
  }
</script>

<div class="panel">
  <Operate {page} {tag} label="Setpoint" {onleave} bind:this={operate}>
    {#snippet above()}
      <div class="title">
        <h2>
          <div>{titleOf(tag, page.config.site)}</div>
          <span class="quiet small"><Path path={tag} /></span>
        </h2>
        <button class="ghost icon" aria-label="Close the panel" onclick={onclose}>
          <Icon name="close" />
        </button>
      </div>
      {#if !reading || !shown}
        <p class="quiet">{page.tags.loaded ? 'The site has no such tag.' : 'Not received yet.'}</p>
      {:else}
        {#if reading.description && reading.description !== titleOf(tag, page.config.site)}<p
            class="quiet"
          >
            {reading.description}
          </p>{/if}
        <p class="now {shown.trust}">
          <span class={['big', { summary: reading.isArray }]} data-testid="chosen-value">
            {shown.value}
          </span>
          <span class="quiet">{shown.unit}</span>
          {#if shown.glyph}<span class="mark {shown.trust}" aria-hidden="true">
              {shown.glyph}
            </span>{/if}
          <span class="quiet aside">{shown.quality} · {shown.age}</span>
        </p>
        {#if expression}
          <p class="quiet">
            Computed as <code class="expression" data-testid="expression">{expression}</code>
          </p>
        {/if}
        {#if scale}
          <Indicator
            value={live.number}
            setpoint={numberOf(reading.setpoint?.value)}
            {scale}
            ends
          />
        {/if}
        {#if writable && !isAction}
          <dl>
            {#if reading.setpoint}
              {const origin = $derived(describeOrigin(reading.setpoint, page.site.ms))}
              <dt>Setpoint</dt>
              <dd data-testid="setpoint">
                {formatPresentSetpoint(reading)}
                {formatUnit(reading.unit)}{reading.setpoint.state
                  ? ` · ${nameOfSetpoint(reading.setpoint)}`
                  : ''}
                {#if origin}<div class="quiet origin">Set {origin}</div>{/if}
              </dd>
            {:else}<dt>Setpoint</dt>
              <dd class="quiet" data-testid="setpoint">none</dd>{/if}
            {#if reading.limits}
              <dt>Range</dt>
              <dd>{formatRange(reading.limits, reading.unit)}</dd>
            {/if}
            <dt>Owner</dt>
            <dd>{reading.owner || 'none'}</dd>
            {#if reading.rung && page.operator.hasInternals}
              <dt>Fence</dt>
              <dd title={describeFencing(reading.rung)}>
                {describeFencing(reading.rung).split(': ').slice(0, 2).join(': ')}
              </dd>
            {/if}
          </dl>
        {:else if !writable && page.isOperable}
          <p class="quiet">
            This tag is read-only.
            <Link {page} to={{ page: 'devices', subject: tag, filter: '' }}>Open its device</Link>
          </p>
        {/if}
      {/if}
    {/snippet}
    {#snippet below()}
      {#if reading?.why && shown?.trust !== 'good'}<p style:overflow-wrap="anywhere">
          {reading.why}
        </p>{/if}
      {#if reading?.isArray}<ArrayPlot
          {page}
          {tag}
        />{:else if reading && !page.access.isRemote}<Trend {page} {tag} />{/if}
      {#if reading}<TagAlarms {page} {tag}><AddToScreen {page} {tag} /></TagAlarms>{/if}
    {/snippet}
  </Operate>
</div>

<style>
  .expression {
    display: block;
    margin-top: 4px;
    padding: 4px 8px;
    color: var(--ink);
    overflow-wrap: anywhere;
  }
  .panel {
    display: flex;
    flex: 0 1 auto;
    min-height: 180px;
    max-height: 100%;
  }
  .panel > :global(section) {
    flex: 1;
    overflow-y: auto;
  }
  .title {
    display: flex;
    justify-content: space-between;
    align-items: flex-start;
    gap: 8px;
  }
  h2 {
    overflow-wrap: anywhere;
  }
  h2 div {
    font-size: 16px;
  }
  h2 span {
    font-weight: 400;
  }
  .now {
    display: flex;
    align-items: baseline;
    gap: 6px;
  }
  .big {
    font-size: 24px;
    font-weight: 600;
    line-height: 1.3;
  }
  .summary {
    font-size: inherit;
  }
  .stale .big,
  .uncertain .big {
    color: var(--ink2);
    font-weight: 400;
  }
  .bad .big {
    color: var(--bad);
    font-weight: 400;
  }
  .aside {
    margin-left: auto;
  }
  dl {
    display: grid;
    grid-template-columns: 70px 1fr;
    gap: 2px 8px;
  }
  .origin {
    overflow-wrap: anywhere;
  }
  dt {
    color: var(--ink2);
  }
</style>
