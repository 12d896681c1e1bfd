<!-- A history curve with its gaps and setpoint. It can be a sparkline in a row of text. -->
<script lang="ts">
  import type { Curve } from '../../data/trend';

  interface Props {
    curve: Curve;
    /** The accessible description. The curve has no axis labels. */
    label: string;
    /** Whether it is a sparkline. */
    small?: boolean;
    /** The normal range. */
    normal?: readonly [number, number] | undefined;
    /** The alarm limit, or NaN for none. It is not drawn if it lies outside the box. */
    limit?: number;
  }
  let { curve, label, small = false, normal, limit = NaN }: Props = $props();

  const heightOf = (value: number) =>
    ((curve.highest - value) / (curve.highest - curve.lowest)) * 100;
  const limitY = $derived(heightOf(limit));
  /** The visible part of the normal range. */
  const band = $derived.by(() => {
    const [bottom, top] = (normal ?? [NaN, NaN]).map((end) =>
      Math.max(0, Math.min(100, heightOf(end))),
    ) as [number, number];
    return bottom > top ? { top, height: bottom - top } : undefined;
  });
</script>

<svg
  class={{ small }}
  viewBox="0 0 1000 100"
  preserveAspectRatio="none"
  role="img"
  aria-label={label}
>
  {#if band}<rect class="normal" y={band.top} width="1000" height={band.height}>
      <title>Normal</title>
    </rect>{/if}
  {#each curve.gaps as gap, i (i)}
    <rect class="gap" x={gap.left * 1000} width={Math.max(2, gap.width * 1000)} y="-5" height="110">
      <title>{gap.why}</title>
    </rect>
  {/each}
  <path class="band" d={curve.band} />
  <path class="commanded" d={curve.commanded}><title>Setpoint</title></path>
  {#if limitY >= 0 && limitY <= 100}<path class="limit" d="M0 {limitY}H1000">
      <title>Limit</title>
    </path>{/if}
  <path class="uncertain" d={curve.uncertain} />
  <path class="line" d={curve.line} />
</svg>

<style>
  svg {
    display: block;
    width: 100%;
    height: 72px;
    padding: 3px 0;
    background: var(--panel);
    border: 1px solid var(--line);
    overflow: visible;
  }
  .normal {
    fill: var(--track);
    opacity: 0.6;
  }
  .small {
    height: 16px;
    background: linear-gradient(transparent 25%, var(--track) 25% 75%, transparent 75%);
    border: 0;
  }
  .line,
  .uncertain {
    fill: none;
    stroke: var(--live);
    stroke-width: 1.5;
    vector-effect: non-scaling-stroke;
  }
  .uncertain {
    stroke-dasharray: 1.5 3;
  }
  .commanded {
    fill: none;
    stroke: var(--setpoint);
    stroke-dasharray: 5 3;
    vector-effect: non-scaling-stroke;
  }
  .limit {
    stroke: var(--ink2);
    stroke-dasharray: 6 4;
    vector-effect: non-scaling-stroke;
  }
  .band {
    fill: var(--live);
    opacity: 0.25;
  }
  .gap {
    fill: var(--track);
  }
</style>
