<!--
  One item of a drawing, with the live state of its tag. The state is shown by fill and by word.
-->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { priorityOf, titleOf } from '../../../format/alarm';
  import type { DrawingItem } from '../../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../../state/page.svelte';
  import Icon from '../../parts/Icon.svelte';
  import { LiveTag } from '../../parts/live.svelte';
  import PriorityMark from '../../parts/PriorityMark.svelte';
  import { centreOf, sizeOf } from './geometry';
  import Glyph from './Glyph.svelte';
  import { hasState, stateOf } from './state';
  import { fillPercent, specOf, stateText } from './symbols';

  interface Props {
    page: AppState;
    item: DrawingItem;
    /** The width of the card. */
    columns: number;
    /** The control that covers the item. It receives the item's accessible name. */
    control: Snippet<[string]>;
    /** Receives a press on the line of a pipe. Without it, the line ignores the pointer. */
    onpress?: (event: PointerEvent) => void;
  }
  let { page, item, columns, control, onpress }: Props = $props();

  /**
   * A lower symbol has its caption above it. Two lines and half a symbol take a fifth of a
   * drawing's default height.
   */
  const CAPTION_BELOW_Y_MAX = 80;

  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => item.tag);
  const { symbol, tag, rotation } = $derived(item);
  const spec = $derived(specOf(symbol));
  const centre = $derived(centreOf(item));
  const size = $derived(sizeOf(item, columns));
  const isText = $derived(spec.isText === true);
  const screenName = $derived(
    item.screen && (page.screens.summaryOf(item.screen)?.title || item.screen),
  );
  const label = $derived(
    item.label || (tag ? titleOf(tag, page.config.site) : isText ? screenName || spec.name : ''),
  );

  const trust = $derived(
    tag ? (live.shown?.trust ?? (page.tags.loaded ? 'bad' : 'stale')) : 'good',
  );
  const isTextTag = $derived(/^(string|text)/.test(live.reading?.type ?? ''));
  const state = $derived(
    tag ? stateOf(item, isTextTag ? (live.shown?.value ?? '') : live.number, live.reading) : 'off',
  );
  const isOn = $derived(trust === 'good' && state === 'on');
  const isHatched = $derived(trust !== 'good' || (state !== 'on' && state !== 'off'));
  const text = $derived.by(() => {
    if (!live.shown) return tag ? (page.tags.loaded ? 'Unknown tag' : '…') : '';
    const isCode =
      hasState(symbol) &&
      !isTextTag &&
      (live.reading?.type === 'bool' || Object.keys(item.states).length > 0);
    return stateText(symbol, live.shown, state, isCode && !live.reading?.labels[live.number]);
  });
  const fill = $derived.by(() => {
    const range = live.reading?.type === 'bool' ? { min: 0, max: 1 } : page.config.scaleOf(tag);
    return fillPercent(live.number, item.min ?? range?.min ?? 0, item.max ?? range?.max ?? 100);
  });
  const alarm = $derived(page.alarms.byTag.get(tag) ?? page.alarms.byTag.get(item.operate));
  const priority = $derived(alarm && priorityOf(alarm.priority));
  const points = $derived(item.points.map(({ x, y }) => `${x},${y}`).join(' '));
</script>

{#if symbol === 'pipe'}
  <svg
    class={['line', trust, { on: isOn, dashed: isHatched }]}
    viewBox="0 0 100 100"
    preserveAspectRatio="none"
    aria-hidden="true"
  >
    <polyline {points} style:stroke-width="{size.width}cqw" />
    <!-- svelte-ignore a11y_no_static_element_interactions (the item's control takes the keyboard) -->
    {#if onpress}<polyline class="grip" {points} onpointerdown={onpress} />{/if}
  </svg>
{/if}
<div
  class={[
    'item',
    trust,
    {
      low: centre.y > CAPTION_BELOW_Y_MAX,
      words: isText,
      upright: !isText && !size.height && rotation % 180 === 90,
    },
  ]}
  data-symbol={symbol}
  data-state={trust === 'good' ? state : trust}
  style:left="{centre.x}%"
  style:top="{centre.y}%"
  style:width={isText ? undefined : `${size.width}%`}
  style:height={size.height ? `${size.height}%` : undefined}
  style:font-size={isText ? `${(size.width * columns) / spec.width}em` : undefined}
  style:rotate={isText ? `${rotation}deg` : undefined}
>
  {#if size.height}
    <div class="tank" style:rotate="{rotation}deg"><span style:height="{fill}%"></span></div>
  {:else if !isText && symbol !== 'pipe'}
    <div style:rotate="{rotation}deg"><Glyph {symbol} {isOn} {isHatched} /></div>
  {/if}
  {#if label || text}
    <div class="legend">
      <span>
        {label}{#if symbol === 'link'}<Icon name="right" size={12} />{/if}
      </span>
      {#if text}<b class="figure">{text}</b>{/if}
    </div>
  {/if}
  {#if priority}<span class="alarm">
      <PriorityMark {priority} unacknowledged={!alarm?.acknowledged} />
    </span>{/if}
  {@render control([label || spec.name, text].filter(Boolean).join(': '))}
</div>

<style>
  .item,
  .line {
    --outline: light-dark(#3b4552, #c3cad3);
    --hatch: repeating-linear-gradient(135deg, transparent 0 4px, var(--normal) 4px 5px);
    position: absolute;
    pointer-events: none;
  }
  .bad {
    --outline: var(--bad);
  }
  .uncertain,
  [data-state='fault'] {
    --outline: var(--p2);
  }
  .stale {
    --outline: var(--edge);
  }
  .item {
    translate: -50% -50%;
  }
  .line {
    width: 100%;
    height: 100%;
    overflow: visible;
  }
  polyline {
    fill: none;
    stroke: var(--normal);
    stroke-linejoin: round;
    stroke-linecap: round;
    vector-effect: non-scaling-stroke;
  }
  .line:not(.good) polyline,
  .on polyline {
    stroke: var(--outline);
  }
  .dashed polyline {
    stroke-dasharray: 3 4;
    stroke-linecap: butt;
  }
  .line polyline.grip {
    stroke-opacity: 0;
    stroke-width: 14px;
    pointer-events: stroke;
    touch-action: none;
    cursor: move;
  }
  .tank {
    display: flex;
    align-items: flex-end;
    height: 100%;
    overflow: hidden;
    background: var(--bg);
    border: max(1px, 0.17em) solid var(--outline);
    border-radius: 1.6em;
    forced-color-adjust: none;
  }
  [data-symbol='level'] .tank {
    border-radius: 0.3em;
  }
  .tank span {
    flex: 1;
    background: var(--normal);
  }
  .item:not(.good) .tank,
  .words:not(.good) .legend {
    background: var(--hatch), var(--panel);
  }
  .legend {
    position: absolute;
    top: 100%;
    left: 50%;
    translate: -50% 0;
    display: grid;
    width: max-content;
    max-width: 11em;
    padding: 0.1em 0.25em;
    border-radius: 0.3em;
    background: var(--panel);
    color: var(--ink2);
    text-align: center;
    overflow-wrap: anywhere;
  }
  .low:not(.upright) .legend {
    top: auto;
    bottom: 100%;
  }
  .upright .legend {
    top: 50%;
    left: 100%;
    translate: 0 -50%;
    text-align: left;
  }
  b {
    white-space: pre-line;
    color: var(--ink);
  }
  .bad b {
    color: var(--bad);
  }
  .words .legend {
    position: static;
    translate: none;
    max-width: 20em;
  }
  .words:not([data-symbol='text']) .legend {
    padding: 0.35em 0.6em;
    border: 1px solid var(--line);
    border-radius: 0.5em;
    box-shadow: var(--shadow);
  }
  .words.good b {
    font-size: 1.2em;
  }
  .alarm {
    position: absolute;
    top: -10px;
    right: -12px;
  }
  /* The control covers the item, and is large enough to hit. */
  .item > :global(.target) {
    position: absolute;
    top: 50%;
    left: 50%;
    translate: -50% -50%;
    width: max(100% + 6px, 24px);
    height: max(100% + 6px, 24px);
    min-height: 0;
    padding: 0;
    border: 1px solid transparent;
    border-radius: var(--radius-small);
    background: none;
    pointer-events: auto;
  }
  .item > :global(.target:hover) {
    border-color: var(--edge);
  }
  .item > :global(.target[aria-current='true']) {
    border: 2px solid var(--focus);
  }
  :global(.kiosk) .item > :global(.target) {
    pointer-events: none;
  }
</style>
