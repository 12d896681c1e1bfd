<!--
  An analog indicator: a pointer on a scale, with the normal range, the exceeded limit and the
  setpoint.
-->
<script lang="ts">
  import { positionOn, type Scale } from '../../data/bands';
  import { formatBound, formatNumber } from '../../format/number';

  interface Props {
    /** NaN if there is no trustworthy value. */
    value: number;
    scale: Scale;
    /** NaN for none. */
    setpoint?: number;
    /** Whether the ends of the scale are labelled. */
    ends?: boolean;
  }
  let { value, scale, setpoint = NaN, ends = false }: Props = $props();

  const percent = (position: number) => positionOn(scale, position) * 100;
  /** The side on which the value is off the scale, if any. */
  const beyond = $derived(value < scale.min ? 'below' : value > scale.max ? 'above' : '');
  /** The most urgent limit that the value has reached. */
  const exceeded = $derived(
    scale.bounds
      .filter(({ at, side }) => (side === 'above' ? value >= at : value <= at))
      .reduce<Scale['bounds'][number] | undefined>(
        (worst, bound) => (worst && worst.priority <= bound.priority ? worst : bound),
        undefined,
      ),
  );
  const label = $derived.by(() => {
    const { min, max, normal } = scale;
    const valueText = Number.isNaN(value) ? 'no value' : formatNumber(value);
    const [from, to] = normal ?? [min, max];
    return `${valueText}${beyond && ', beyond the scale'}, ${normal ? 'normal' : 'on a scale'} from ${formatBound(from)} to ${formatBound(to)}`;
  });
</script>

{#snippet part(kind: string, from: number, to: number)}
  <i class={kind} style:left="{percent(from)}%" style:width="{percent(to) - percent(from)}%"></i>
{/snippet}

<div class="indicator">
  {#if ends}<span class="quiet">{formatBound(scale.min)}</span>{/if}
  <div class="scale" role="img" aria-label={label}>
    {#if scale.normal}{@render part('normal', scale.normal[0], scale.normal[1])}{/if}
    {#if exceeded}{@render part(
        `passed p${exceeded.priority}`,
        Math.min(value, exceeded.at),
        Math.max(value, exceeded.at),
      )}{/if}
    {#if !Number.isNaN(setpoint)}<i class="setpoint" style:left="{percent(setpoint)}%"></i>{/if}
    {#if !Number.isNaN(value)}<b class={beyond} style:left="{percent(value)}%"></b>{/if}
  </div>
  {#if ends}<span class="quiet">{formatBound(scale.max)}</span>{/if}
</div>

<style>
  .indicator {
    display: flex;
    align-items: center;
    gap: 8px;
  }
  .scale {
    position: relative;
    flex: 1;
    height: 10px;
    background: var(--track);
    forced-color-adjust: none;
  }
  .scale > * {
    position: absolute;
  }
  .normal {
    top: 0;
    bottom: 0;
    background: var(--normal);
  }
  .passed {
    top: 0;
    bottom: 0;
    border: 1px solid;
  }
  .p1 {
    background: var(--p1-area);
    border-color: var(--p1);
  }
  .p2 {
    background: var(--p2-area);
    border-color: var(--p2);
  }
  .p3 {
    background: var(--p3-area);
    border-color: var(--p3);
  }
  .p4 {
    background: var(--p4-area);
    border-color: var(--p4);
  }
  b {
    top: -3px;
    bottom: -3px;
    width: 3px;
    margin-left: -1px;
    background: var(--pointer);
  }
  /* An arrow that points off the scale. */
  .below,
  .above {
    width: 9px;
    margin-left: -9px;
    clip-path: polygon(0 0, 100% 50%, 0 100%);
  }
  .below {
    margin-left: 0;
    clip-path: polygon(100% 0, 0 50%, 100% 100%);
  }
  .setpoint {
    top: -5px;
    height: 0;
    margin-left: -5px;
    border: 5px solid transparent;
    border-top: 6px solid var(--setpoint);
  }
</style>
