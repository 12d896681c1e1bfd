<!-- Curves of one quantity against another. The pointer shows the values of the nearest point. -->
<script lang="ts">
  import { formatBound, formatTagValue } from '../../format/number';
  import { layOutXy, nearestPoint, paintXy, type XyAxis, type XyCurve } from '../trends/xy-chart';

  let { x, y, curves }: { x: XyAxis; y: XyAxis; curves: readonly XyCurve[] } = $props();

  let canvas = $state<HTMLCanvasElement>();
  let width = $state(0);
  let height = $state(0);
  let pointer = $state.raw<[x: number, y: number]>();

  const layout = $derived(layOutXy(x, y, curves, width, height));
  $effect(() => {
    if (canvas && width > 0) paintXy(canvas, x, y, curves, layout);
  });

  const count = $derived(layout.points.flat().filter(Boolean).length);
  const skipped = $derived(
    curves.flatMap((curve) =>
      curve.x.filter((value, i) => Number.isFinite(value + (curve.y[i] ?? NaN))),
    ).length - count,
  );
  const description = $derived.by(() => {
    const [across, up] = layout.axes.map(
      ({ bottom, top }) => `${formatBound(bottom)} to ${formatBound(top)}`,
    );
    return `${y.title} (${up}) against ${x.title} (${across}): ${count} points`;
  });

  const nearest = $derived.by(() => {
    const found = pointer && nearestPoint(layout, ...pointer);
    if (!found) return undefined;
    const curve = curves[found.curve] as XyCurve;
    const [across, up] = [curve.x, curve.y].map((values, side) => {
      const { bottom = 0, top = 0 } = layout.axes[side] ?? {};
      return formatTagValue(values[found.point] ?? NaN, undefined, top - bottom);
    });
    const text = [`${curve.name}: ${up} at ${across}`, curve.describe?.(found.point)]
      .filter(Boolean)
      .join(', ');
    return { text, pixel: layout.points[found.curve]?.[found.point] ?? [0, 0] };
  });
  const point = ({ offsetX, offsetY }: PointerEvent) => (pointer = [offsetX, offsetY]);
</script>

<figure>
  <div role="img" aria-label={description} bind:clientWidth={width} bind:clientHeight={height}>
    <canvas
      bind:this={canvas}
      onpointerdown={point}
      onpointermove={point}
      onmouseleave={() => (pointer = undefined)}
    ></canvas>
    {#if nearest}<i style:left="{nearest.pixel[0]}px" style:top="{nearest.pixel[1]}px"></i>{/if}
  </div>
  <figcaption class="small quiet">
    {#if nearest}{nearest.text}
    {:else if skipped > 0}{skipped} points at or below 0 are not shown on the logarithmic axis.
    {:else if count === 0}No points{/if}
  </figcaption>
</figure>

<style>
  figure {
    flex: 1;
    display: flex;
    flex-direction: column;
    min-width: 0;
    margin: 0;
  }
  div {
    position: relative;
    flex: 1 0 300px;
  }
  canvas {
    position: absolute;
    width: 100%;
    height: 100%;
    cursor: crosshair;
  }
  i {
    position: absolute;
    width: 11px;
    height: 11px;
    translate: -50% -50%;
    border: 1.5px solid var(--ink);
    border-radius: 50%;
    pointer-events: none;
  }
  /* The line keeps its height, so that the plot does not move under the pointer. */
  figcaption {
    height: 20px;
    overflow: hidden;
    white-space: nowrap;
    text-overflow: ellipsis;
  }
</style>
