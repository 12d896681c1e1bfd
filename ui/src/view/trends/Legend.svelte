<!-- The names of a lane's traces, with their values at the cursor or at the end of the plot. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { rowAt } from '../../data/series';
  import { spreadOf } from '../../data/trend';
  import { formatTagValue, formatUnit } from '../../format/number';
  import Icon from '../parts/Icon.svelte';
  import { sharedEnding } from './lanes';
  import { hueOf } from './palette';
  import type { PlottedTrace } from './trace';

  interface Props {
    traces: readonly PlottedTrace[];
    /** The cursor's time (UTC, ms), or undefined if there is no cursor. */
    at: number | undefined;
    endMs: number;
    /** Whether the words that all names share are left out, so that the legend needs one row. */
    isCompact: boolean;
    /** Replaces the value at the end of the plot. */
    current?: Snippet<[tag: string]> | undefined;
    onisolate: (tag: string, isAdditive: boolean) => void;
    onedit?: ((tag: string) => void) | undefined;
    /** Fits the lane's axes to its data. Undefined if they follow the data already. */
    onfit?: (() => void) | undefined;
  }
  let { traces, at, endMs, isCompact, current, onisolate, onedit, onfit }: Props = $props();

  const spreads = $derived(new Map(traces.map(({ tag, series }) => [tag, spreadOf(series.rows)])));
  const ending = $derived(isCompact ? sharedEnding(traces.map((trace) => trace.displayName)) : '');
  const hidesSource = $derived(
    isCompact && traces.length > 1 && traces.every(({ source }) => source === traces[0]?.source),
  );
  const valueAt = (trace: PlottedTrace, time: number) =>
    formatTagValue(rowAt(trace.series, time)?.value ?? NaN, trace, spreads.get(trace.tag));
</script>

<ul>
  {#each traces as trace, i (trace.tag)}
    {const { tag, displayName, source, unit, settings, error } = $derived(trace)}
    <li>
      <button
        class={['name', { hidden: settings.isHidden }]}
        aria-pressed={!settings.isHidden}
        title="{tag}. Click to isolate, Ctrl+click to add"
        onclick={(event) => onisolate(tag, event.ctrlKey || event.metaKey)}
      >
        <span class={['key', { line: traces.length === 1 }]} style:background={hueOf(i)}>
          {traces.length > 1 ? i + 1 : ''}
        </span>
        <span>
          <b>
            {displayName.slice(0, displayName.length - ending.length)}<span class="sr-only">
              {ending}
            </span>
          </b>
          <span class="quiet small">
            <span class={{ 'sr-only': hidesSource }}>{source}</span>{settings.isRight
              ? ', right axis'
              : ''}
          </span>
        </span>
      </button>
      {#if error}<span class="small error">{error}</span>
      {:else if !settings.isHidden && current && at === undefined}<span class="reading">
          {@render current(tag)}
        </span>
      {:else if !settings.isHidden}
        {const isUncertain = $derived(rowAt(trace.series, at ?? endMs)?.isUncertain)}
        <span
          class={['reading', { uncertain: isUncertain }]}
          title={isUncertain ? 'Uncertain: stale or out of range' : undefined}
        >
          {isUncertain ? '~' : ''}<b data-testid="at">{valueAt(trace, at ?? endMs)}</b>
          <span class="quiet">{formatUnit(unit)}</span>
        </span>
      {/if}
      {#if onedit}
        <button
          class="ghost small"
          aria-label="Axis of {displayName} of {source}"
          onclick={() => onedit(tag)}
        >
          <Icon name="edit" size={13} />Axis
        </button>
        {#if traces.length === 1 && at !== undefined && !error && !settings.isHidden}
          <span class="quiet small then">at the end {valueAt(trace, endMs)}</span>
        {/if}
      {/if}
    </li>
  {/each}
  {#if onfit}<li class="fit">
      <button class="ghost small" onclick={onfit}>Fit to data</button>
    </li>{/if}
</ul>

<style>
  ul {
    position: relative;
    z-index: 2;
    display: flex;
    flex-wrap: wrap;
    gap: 0 12px;
    background: var(--panel);
  }
  li {
    display: flex;
    align-items: center;
    gap: 8px;
    min-width: 0;
  }
  button {
    min-height: 24px;
    padding: 0 4px;
  }
  .fit {
    margin-left: auto;
  }
  .name {
    padding: 0;
    border: 0;
    background: none;
    text-align: left;
    white-space: normal;
    overflow-wrap: anywhere;
  }
  .hidden {
    color: var(--ink2);
    text-decoration: line-through;
  }
  .key {
    flex: none;
    min-width: 15px;
    border-radius: 3px;
    font-size: 11px;
    line-height: 15px;
    text-align: center;
    color: var(--panel);
    forced-color-adjust: none;
  }
  .line {
    height: 3px;
  }
  /* The width is reserved, so that the legend does not move with the cursor. */
  .reading {
    flex: none;
    min-width: 9ch;
    font-size: 14px;
    white-space: nowrap;
  }
  .uncertain,
  .uncertain b {
    font-weight: 400;
    color: var(--ink2);
  }
  .error {
    color: var(--bad);
    overflow-wrap: anywhere;
  }
  @media (max-width: 699px) {
    li {
      flex: 1 0 100%;
    }
    .name {
      margin-right: auto;
    }
    button {
      min-height: 32px;
    }
    .reading {
      text-align: right;
    }
    .then {
      display: none;
    }
  }
</style>
