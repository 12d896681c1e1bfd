<!--
  Stacked lanes on a shared time axis, with event markers, zoom and pan, and a cursor that shows all
  values at one time.
-->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { rowAt, type Span } from '../../data/series';
  import { spreadOf } from '../../data/trend';
  import { formatTagValue, formatUnit } from '../../format/number';
  import { formatClock, formatDay } from '../../format/time';
  import { actionOf, TRENDS } from '../keys';
  import { DAY } from '../windows';
  import { marginsOf, TIME_AXIS_HEIGHT } from './chart';
  import { describeGap } from './gap-labels';
  import { Gesture, wheelFactor, wheelPixels } from './gesture';
  import LanePlot from './LanePlot.svelte';
  import Legend from './Legend.svelte';
  import Marks from './Marks.svelte';
  import type { Mark } from './marks';
  import { panned, timeAt, zoomed } from './period';
  import type { Range } from './settings';
  import { curvesOf, isFixed, type Lane } from './value-axis';

  interface Props {
    lanes: readonly Lane[];
    span: Span;
    marks: readonly Mark[];
    /**
     * Whether the plot is a card of a screen. Its lanes are lower, and the wheel scrolls the screen
     * unless Ctrl is held.
     */
    isCompact?: boolean;
    /**
     * Receives the span to show, or undefined to end the zoom. A preview is followed by a final
     * span.
     */
    onzoom: (span: Span | undefined, isPreview?: boolean) => void;
    onisolate: (tag: string, isAdditive: boolean) => void;
    onedit?: (tag: string) => void;
    /**
     * Receives the new range of these tags' axis, or undefined for its default. Without it, the
     * value axes cannot be zoomed.
     */
    onrange?: (tags: readonly string[], range: Range | undefined) => void;
    /** Shows a tag's current value in the legend. */
    current?: Snippet<[tag: string]> | undefined;
    /** The line below the plot. It receives the texts of the events and gaps at the cursor. */
    footer: Snippet<[atCursor: string]>;
    /**
     * The cursor time set by a click or a key (UTC, ms). It stays at that time while the plot
     * scrolls.
     */
    pinnedMs: number | undefined;
  }
  let {
    lanes,
    span,
    marks,
    isCompact = false,
    onzoom,
    onisolate,
    onedit,
    onrange,
    current,
    footer,
    pinnedMs = $bindable(),
  }: Props = $props();

  /**
   * Number of cursor steps across the plot. Events within half a step count as being at the cursor.
   */
  const STEPS = 100;
  /** The wheel has stopped after this pause, in ms. Only then is finer data fetched. */
  const WHEEL_PAUSE_MS = 200;

  let area = $state<HTMLElement>();
  /** The time under the pointer (UTC, ms). */
  let hoverMs = $state.raw<number>();
  let selection = $state.raw<Span>();
  let gesture: Gesture | undefined;
  let wheelTimer: ReturnType<typeof setTimeout> | undefined;
  $effect(() => () => clearTimeout(wheelTimer));

  const length = $derived(span.to - span.from);
  const cursor = $derived(
    [hoverMs, pinnedMs].find((time) => time !== undefined && time >= span.from && time <= span.to),
  );
  /** Maps a time to a percentage of the width. */
  const xOf = (time: number) => Math.max(0, Math.min(100, ((time - span.from) / length) * 100));
  const formatTime = $derived(
    length >= DAY ? formatDay : (time: number) => formatClock(time, length < 30_000),
  );
  const margins = $derived(marginsOf(lanes));
  const drawn = $derived(lanes.filter((lane) => curvesOf(lane).length > 0));
  /**
   * The least height of a lane, in pixels. It has room for five labels, and a few lanes get more.
   */
  const laneHeight = $derived(
    Math.max(110, Math.round((isCompact ? 170 : 240) / Math.max(1, drawn.length))),
  );

  /** The events and gaps at the cursor. */
  const atCursor = $derived.by(() => {
    if (cursor === undefined) return [];
    const toleranceMs = length / STEPS / 2;
    const isNear = ({ from, to }: Span) =>
      from - toleranceMs <= cursor && cursor <= to + toleranceMs;
    const gaps = lanes.flatMap(curvesOf).flatMap(({ trace, gaps }) => {
      const gap = gaps.find(isNear);
      return gap ? [`${trace.displayName}: ${describeGap(gap)} from ${formatTime(gap.from)}`] : [];
    });
    return [
      ...marks.filter(isNear).map(({ from, text }) => `${formatTime(from)} ${text}`),
      ...gaps,
    ];
  });
  const values = $derived(
    lanes
      .flatMap(({ traces }) => traces)
      .map((trace) => {
        const row = rowAt(trace.series, cursor ?? span.to);
        const spread = spreadOf(trace.series.rows);
        return `${trace.displayName} ${row ? `${formatTagValue(row.value, trace, spread)} ${formatUnit(trace.unit)}`.trim() : 'no data'}`;
      }),
  );

  /** Returns the pointer's position from 0 (left) to 1. */
  function positionOf({ clientX }: MouseEvent): number {
    const box = area?.getBoundingClientRect();
    return box ? (clientX - box.left) / box.width : NaN;
  }

  function onpointerdown(event: PointerEvent) {
    if (event.button > 1 || !area) return;
    // The middle button would start the browser's own scrolling.
    if (event.button === 1) event.preventDefault();
    area.setPointerCapture(event.pointerId);
    gesture ??= new Gesture(
      span,
      area.clientWidth,
      event.pointerType === 'touch' || event.shiftKey || event.button === 1,
    );
    gesture.press(event.pointerId, positionOf(event));
  }

  function onpointermove(event: PointerEvent) {
    gesture?.move(event.pointerId, positionOf(event));
    selection = gesture?.selection;
    if (gesture?.preview) onzoom(gesture.preview, true);
    hoverMs = gesture?.preview ? undefined : timeAt(span, positionOf(event));
  }

  /** Ends a gesture. The browser cancels a touch when it scrolls the page instead. */
  function onpointerend(event: PointerEvent) {
    if (!gesture?.release(event.pointerId)) return;
    const isCancelled = event.type === 'pointercancel';
    const result = isCancelled ? gesture.preview : gesture.result;
    gesture = selection = hoverMs = undefined;
    if (result) onzoom(result);
    else if (!isCancelled) pinnedMs = timeAt(span, positionOf(event));
  }

  function onwheel(event: WheelEvent) {
    // A pinch on a touchpad arrives as the wheel with Ctrl.
    if (isCompact && !event.ctrlKey) return;
    event.preventDefault();
    const pixelsPerUnit = wheelPixels(event);
    const [across, along] = [event.deltaX * pixelsPerUnit, event.deltaY * pixelsPerUnit];
    const next =
      event.shiftKey || Math.abs(across) > Math.abs(along)
        ? panned(span, (across || along) / (area?.clientWidth ?? 1))
        : zoomed(span, wheelFactor(event), positionOf(event));
    onzoom(next, true);
    clearTimeout(wheelTimer);
    wheelTimer = setTimeout(() => onzoom(span), WHEEL_PAUSE_MS);
  }

  function reset() {
    clearTimeout(wheelTimer);
    pinnedMs = undefined;
    onzoom(undefined);
  }

  function onkeydown(event: KeyboardEvent) {
    const action = actionOf(event, TRENDS);
    const anchor = cursor === undefined ? 0.5 : xOf(cursor) / 100;
    if (action === 'leave') pinnedMs = undefined;
    else if (action === 'back' || action === 'forth') {
      const step = (action === 'back' ? -length : length) / STEPS;
      pinnedMs = Math.max(span.from, Math.min(span.to, (cursor ?? span.to) + step));
    } else if (action === 'zoom in' || action === 'zoom out')
      onzoom(zoomed(span, action === 'zoom in' ? 0.5 : 2, anchor));
    else if (action === 'earlier' || action === 'later')
      onzoom(panned(span, action === 'earlier' ? -0.5 : 0.5));
    else if (action === 'reset') reset();
    else return;
    hoverMs = undefined;
    event.preventDefault();
  }
</script>

{#snippet band(kind: string, { from, to }: Span)}
  <i class={kind} style:left="{xOf(from)}%" style:width="{xOf(to) - xOf(from)}%"></i>
{/snippet}

{#snippet events()}
  <div class={['marks', { over: isCompact }]} style:margin-inline="{margins[0]}px {margins[1]}px">
    <Marks {marks} {xOf} {formatTime} onpoint={(time) => (pinnedMs = time)} />
  </div>
{/snippet}

<div class="lanes" style:--lane-height="{laneHeight}px">
  <div
    class="area"
    style:inset="0 {margins[1]}px {TIME_AXIS_HEIGHT}px {margins[0]}px"
    role="slider"
    tabindex="0"
    aria-label="Cursor"
    aria-valuemin="0"
    aria-valuemax={STEPS}
    aria-valuenow={Math.round(xOf(cursor ?? span.to))}
    aria-valuetext="{formatTime(cursor ?? span.to)}: {[...values, ...atCursor].join(', ')}"
    bind:this={area}
    {onkeydown}
    {onpointerdown}
    {onpointermove}
    {onwheel}
    onpointerup={onpointerend}
    onpointercancel={onpointerend}
    onpointerleave={() => (hoverMs = undefined)}
    ondblclick={reset}
  >
    {#each marks.filter(({ kind }) => kind === 'takeover' || kind === 'note') as mark (mark.id)}{@render band(
        mark.kind,
        mark,
      )}{/each}
    {#if selection}{@render band('selection', selection)}{/if}
    {#if cursor !== undefined}
      <i class="cursor" style:left="{xOf(cursor)}%"></i>
      <b class="small" style:left="clamp(40px, {xOf(cursor)}%, 100% - 40px)">
        {formatTime(cursor)}
      </b>
    {/if}
  </div>
  {#if !isCompact}{@render events()}{/if}
  {#each lanes as lane, i (lane.traces.map(({ tag }) => tag).join())}
    {const onfit = $derived(
      onedit && onrange && lane.axes.some(isFixed)
        ? () =>
            onrange(
              lane.traces.map(({ tag }) => tag),
              {},
            )
        : undefined,
    )}
    <Legend
      traces={lane.traces}
      at={cursor}
      endMs={span.to}
      {isCompact}
      {current}
      {onisolate}
      {onedit}
      {onfit}
    />
    {#if isCompact && i === 0 && marks.length > 0}{@render events()}{/if}
    {#if curvesOf(lane).length > 0}
      <LanePlot
        {lane}
        {span}
        {margins}
        hasTimes={lane === drawn.at(-1)}
        {formatTime}
        {isCompact}
        {onrange}
        onpoint={(time) => (hoverMs = time)}
      />
    {/if}
  {/each}
</div>
{@render footer(atCursor.join('; '))}

<style>
  .lanes {
    position: relative;
    isolation: isolate;
    flex: 1 0 auto;
    display: flex;
    flex-direction: column;
  }
  .area {
    position: absolute;
    z-index: 1;
    cursor: crosshair;
    touch-action: pan-y;
    user-select: none;
  }
  i,
  b {
    position: absolute;
    pointer-events: none;
    forced-color-adjust: none;
  }
  i {
    top: 0;
    bottom: 0;
  }
  .takeover {
    min-width: 5px;
    background: var(--normal);
    opacity: 0.6;
  }
  .note {
    border-left: 1px dotted var(--ink2);
    background: color-mix(in srgb, var(--ink2) 8%, transparent);
  }
  .selection {
    background: var(--live);
    opacity: 0.2;
  }
  .cursor {
    border-left: 1px solid var(--ink);
  }
  b {
    top: calc(100% + 2px);
    padding: 0 6px;
    transform: translateX(-50%);
    border-radius: 4px;
    font-weight: 400;
    white-space: nowrap;
    color: var(--panel);
    background: var(--ink);
  }
  .marks {
    position: relative;
    z-index: 2;
    flex: none;
    height: 26px;
  }
  /* The markers lie over the curves, so that a new one moves nothing below the plot. */
  .over {
    margin-bottom: -26px;
    pointer-events: none;
  }
  .over :global(button) {
    pointer-events: auto;
  }
</style>
