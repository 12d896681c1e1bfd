<!-- Covers the labels of a value axis, and zooms the axis with a drag, the wheel or the keys. -->
<script lang="ts">
  import { formatBound } from '../../format/number';
  import { actionOf, VALUE_AXIS } from '../keys';
  import { DRAG_PIXELS_MIN, wheelFactor } from './gesture';
  import type { Range } from './settings';
  import type { ValueAxis } from './value-axis';
  import { rangeBetween, zoomedRange } from './value-zoom';

  interface Props {
    axis: ValueAxis;
    /** In pixels. */
    width: number;
    /** Whether the wheel and a finger scroll the page instead. Ctrl with the wheel still zooms. */
    isCompact: boolean;
    /** Receives undefined to restore the default range. */
    onrange: (range: Range | undefined) => void;
  }
  let { axis, width, isCompact, onrange }: Props = $props();

  /** An arrow key moves the range by this fraction of its length. */
  const PAN_STEP = 0.25;

  type Pointer = MouseEvent & { currentTarget: HTMLElement };

  /** The positions of a drag, from 0 (bottom) to 1. */
  let drag = $state<{ from: number; to: number }>();

  function positionOf({ clientY, currentTarget }: Pointer): number {
    const { bottom, height } = currentTarget.getBoundingClientRect();
    return Math.max(0, Math.min(1, (bottom - clientY) / height));
  }

  function onpointerdown(event: PointerEvent & Pointer) {
    if (event.button !== 0) return;
    event.currentTarget.setPointerCapture(event.pointerId);
    drag = { from: positionOf(event), to: positionOf(event) };
  }

  function onpointerup({ currentTarget }: Pointer) {
    if (drag && Math.abs(drag.to - drag.from) * currentTarget.clientHeight >= DRAG_PIXELS_MIN)
      onrange(rangeBetween(axis, drag.from, drag.to));
    drag = undefined;
  }

  function onwheel(event: WheelEvent & Pointer) {
    if (isCompact && !event.ctrlKey) return;
    event.preventDefault();
    onrange(zoomedRange(axis, wheelFactor(event), positionOf(event)));
  }

  function onkeydown(event: KeyboardEvent) {
    const action = actionOf(event, VALUE_AXIS);
    if (!action) return;
    event.preventDefault();
    const shift = action === 'up' ? PAN_STEP : -PAN_STEP;
    if (action === 'reset') onrange(undefined);
    else if (action === 'up' || action === 'down') onrange(rangeBetween(axis, shift, 1 + shift));
    else onrange(zoomedRange(axis, action === 'zoom in' ? 0.5 : 2));
  }
</script>

<div
  class={{ right: axis.isRight }}
  style:width="{width}px"
  style:touch-action={isCompact ? 'pan-y' : 'none'}
  role="slider"
  tabindex="0"
  aria-label="Range of {axis.curves.map(({ trace }) => trace.displayName).join(', ')}"
  aria-orientation="vertical"
  aria-valuenow="50"
  aria-valuetext="{formatBound(axis.bottom)} to {formatBound(axis.top)} {axis.unit}"
  title="Drag along the axis to zoom it. Double-click to reset it."
  {onpointerdown}
  onpointermove={(event) => drag && (drag.to = positionOf(event))}
  {onpointerup}
  onpointercancel={() => (drag = undefined)}
  ondblclick={() => onrange(undefined)}
  {onwheel}
  {onkeydown}
></div>
{#if drag}<i
    style:bottom="{Math.min(drag.from, drag.to) * 100}%"
    style:height="{Math.abs(drag.to - drag.from) * 100}%"
  ></i>{/if}

<style>
  div {
    position: absolute;
    inset: 0 100% 0 auto;
    border-radius: 4px;
    cursor: ns-resize;
    pointer-events: auto;
    user-select: none;
  }
  .right {
    inset: 0 auto 0 100%;
  }
  div:hover {
    background: color-mix(in srgb, var(--live) 8%, transparent);
  }
  i {
    position: absolute;
    inset-inline: 0;
    background: var(--live);
    opacity: 0.2;
    forced-color-adjust: none;
  }
</style>
