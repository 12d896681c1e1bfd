<!-- Plots the other tags against one tag. Tags of the same kind share a plot. -->
<script lang="ts">
  import { formatUnit } from '../../format/number';
  import { formatDate, formatSpan } from '../../format/time';
  import XyPlot from '../parts/XyPlot.svelte';
  import { lanesOf } from './lanes';
  import { pairsOf } from './pairs';
  import type { PlottedTrace } from './trace';

  interface Props {
    /** The first is on the horizontal axis. */
    traces: readonly PlottedTrace[];
    /** The length of the intervals whose means are shown, in ms. 0 if all samples are shown. */
    intervalMs: number;
    onchoose: (tag: string) => void;
  }
  let { traces, intervalMs, onchoose }: Props = $props();

  const [x, ...others] = $derived(traces);
  const groups = $derived(
    lanesOf(
      others.map((trace) => ({ trace, kind: trace.kind, settings: { tag: trace.tag } })),
      false,
    ).map((group) => group.map(({ trace }) => trace)),
  );
  const nameOf = ({ displayName, source }: PlottedTrace) => `${displayName} of ${source}`;

  function axisOf(group: readonly PlottedTrace[]) {
    const { unit, settings, display } = group[0] as PlottedTrace;
    const title = [group.length === 1 && group[0]?.displayName, formatUnit(unit)]
      .filter(Boolean)
      .join(', ');
    return { title, isLog: settings.isLog ?? display?.log ?? false };
  }

  function curveOf(trace: PlottedTrace) {
    const { times, ...values } = pairsOf(x?.series.rows ?? [], trace.series.rows);
    return {
      name: nameOf(trace),
      ...values,
      describe: (point: number) => formatDate(times[point] ?? 0),
    };
  }
</script>

<div class="toolbar">
  <label>
    Horizontal axis
    <select value={x?.tag} onchange={(event) => onchoose(event.currentTarget.value)}>
      {#each traces as trace (trace.tag)}<option value={trace.tag}>{nameOf(trace)}</option>{/each}
    </select>
  </label>
  {#if intervalMs > 0}
    <span class="quiet small" role="status">
      The points are means over {formatSpan(intervalMs)}. Zoom in to see single samples.
    </span>
  {/if}
</div>
{#each traces.filter(({ error }) => error) as trace (trace.tag)}<p class="error-text">
    {nameOf(trace)}: {trace.error}
  </p>{/each}
{#if x}
  <div class="plots">
    {#each groups as group (group[0]?.tag)}<XyPlot
        x={axisOf([x])}
        y={axisOf(group)}
        curves={group.map(curveOf)}
      />{/each}
  </div>
{/if}

<style>
  .toolbar {
    margin: 8px 0 4px;
  }
  label {
    display: flex;
    align-items: center;
    gap: 8px;
    min-width: 0;
    color: var(--ink2);
    white-space: nowrap;
  }
  .plots {
    flex: 1;
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 420px), 1fr));
    gap: var(--gap);
  }
</style>
