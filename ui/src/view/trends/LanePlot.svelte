<!--
  The canvas of one lane, with a description and focusable gaps for the keyboard and for screen
  readers.
-->
<script lang="ts">
  import type { Span } from '../../data/series';
  import { extentOf } from '../../data/trend';
  import { formatBound, formatTagValue } from '../../format/number';
  import AxisZoom from './AxisZoom.svelte';
  import { Chart, type Margins, PADDING, TIME_AXIS_HEIGHT } from './chart';
  import { describeGap } from './gap-labels';
  import type { Range } from './settings';
  import { type Curve, curvesOf, type Lane, type ValueAxis } from './value-axis';

  interface Props {
    lane: Lane;
    span: Span;
    margins: Margins;
    hasTimes: boolean;
    formatTime: (time: number) => string;
    onpoint: (time: number) => void;
    isCompact: boolean;
    onrange: ((tags: readonly string[], range: Range | undefined) => void) | undefined;
  }
  let { lane, span, margins, hasTimes, formatTime, onpoint, isCompact, onrange }: Props = $props();

  /**
   * Noise around 0 makes hundreds of gaps on a logarithmic axis. All are drawn, and the longest
   * ones can be focused.
   */
  const FOCUSABLE_GAPS_MAX = 30;

  let element = $state<HTMLElement>();
  let width = $state(0);
  let height = $state(0);

  const chart = $derived(element && new Chart(element));
  $effect(() => {
    const current = chart;
    return () => current?.destroy();
  });
  $effect(() => {
    if (width > margins[0] + margins[1] && height > 0)
      chart?.draw({ lane, span, width, height, margins, hasTimes });
  });

  const percentOf = (time: number) => ((time - span.from) / (span.to - span.from)) * 100;
  const gaps = $derived(
    curvesOf(lane)
      .flatMap(({ trace, gaps }) => gaps.map((gap) => ({ ...gap, name: trace.displayName })))
      .sort((a, b) => b.to - b.from - (a.to - a.from))
      .slice(0, FOCUSABLE_GAPS_MAX)
      .sort((a, b) => a.from - b.from),
  );

  const tagsOn = ({ isRight }: ValueAxis) =>
    lane.traces.filter(({ settings }) => !settings.isRight !== isRight).map(({ tag }) => tag);

  function describeCurve({ trace, rows }: Curve): string {
    const [min, max] = extentOf(rows);
    const [lowest, highest] = [min, max].map((value) => formatTagValue(value, trace, max - min));
    return `${trace.displayName}, ${rows.length > 0 ? `from ${lowest} to ${highest}` : 'no data'}`;
  }

  function describeAxis({ curves, isRight, isLog, labels, bottom, top, unit }: ValueAxis): string {
    const ends = labels
      ? [...labels.values()].join(', ')
      : `${formatBound(bottom)} to ${formatBound(top)} ${unit}`.trim();
    return `${curves.map(describeCurve).join('; ')}. ${isRight ? 'Right' : 'Left'} axis: ${isLog ? 'logarithmic, ' : ''}${ends}.`;
  }
  const description = $derived(
    lane.axes.flatMap((axis) => (axis.curves.length > 0 ? describeAxis(axis) : [])).join(' '),
  );
</script>

<div
  class={['box', { strip: lane.axes.every(({ labels }) => labels && labels.size <= 2) }]}
  style:--axis="{hasTimes ? TIME_AXIS_HEIGHT - PADDING : 0}px"
  bind:clientWidth={width}
  bind:clientHeight={height}
>
  <div class="canvas" role="img" aria-label={description} bind:this={element}></div>
  <div
    class="gaps"
    style:inset="{PADDING}px {margins[1]}px {hasTimes ? TIME_AXIS_HEIGHT : PADDING}px {margins[0]}px"
  >
    {#each gaps as gap, i (i)}
      <button
        style:left="{percentOf(gap.from)}%"
        style:width="{percentOf(gap.to) - percentOf(gap.from)}%"
        aria-label="{gap.name}, from {formatTime(gap.from)} on no data: {describeGap(gap)}"
        data-testid="gap"
        onfocus={() => onpoint((gap.from + gap.to) / 2)}
      ></button>
    {/each}
    {#each lane.axes as axis (axis.isRight)}
      {#if onrange && axis.curves.length > 0 && !axis.labels}
        <AxisZoom
          {axis}
          width={margins[axis.isRight ? 1 : 0]}
          {isCompact}
          onrange={(range) => onrange(tagsOn(axis), range)}
        />
      {/if}
    {/each}
  </div>
</div>

<style>
  /* The pointer belongs to the cursor's area, which covers all lanes. */
  .box {
    position: relative;
    flex: 1 0 calc(var(--lane-height) + var(--axis));
    pointer-events: none;
  }
  /* A switch has only two levels. */
  .strip {
    flex: 0 0 calc(48px + var(--axis));
  }
  .canvas {
    position: absolute;
    inset: 0;
    overflow: hidden;
  }
  .gaps,
  button {
    position: absolute;
  }
  button {
    height: 100%;
    min-width: 3px;
    min-height: 0;
    padding: 0;
    border: 0;
    border-radius: 0;
    background: none;
  }
</style>
