<!--
  The marker of an alarm's priority, with its own shape, number and colour. It has a ring while the
  alarm is unacknowledged.
-->
<script lang="ts">
  import { type Priority, priorityName } from '../../format/alarm';

  interface Props {
    priority: Priority;
    unacknowledged?: boolean;
    /** Draw it without colour, because there is no alarm of this priority. */
    quiet?: boolean;
    /** Draw only the shape, for use beside a count. */
    small?: boolean;
  }
  let { priority, unacknowledged = false, quiet = false, small = false }: Props = $props();

  const SHAPES: Record<Priority, string> = {
    1: 'M4 4H20V20H4z',
    2: 'M12 3.5 21 19.5H3z',
    3: 'M12 3.5a8.5 8.5 0 1 1-.01 0z',
    4: 'M12 3 21 12 12 21 3 12z',
  };
  const shape = $derived(SHAPES[priority]);
</script>

<svg
  class={[`p${quiet ? 4 : priority}`, { small }]}
  viewBox="0 0 24 24"
  role="img"
  aria-label="{priorityName(priority)}{unacknowledged ? ', not acknowledged' : ''}"
>
  {#if unacknowledged}
    <g class="ring">
      <path d={shape} class="edge" stroke-width="9" /><path
        d={shape}
        class="gap"
        stroke-width="5"
      />
    </g>
  {/if}
  <path d={shape} class="area" />
  {#if !small}<text x="12" y={priority === 2 ? 17.5 : 16}>{priority}</text>{/if}
</svg>

<style>
  svg {
    display: block;
    flex: none;
    width: 20px;
    height: 20px;
    overflow: visible;
    forced-color-adjust: none;
  }
  .small {
    width: 13px;
    height: 13px;
  }
  .p1 {
    --edge: var(--p1);
    --area: var(--p1-area);
    --on: var(--on-p1);
  }
  .p2 {
    --edge: var(--p2);
    --area: var(--p2-area);
    --on: var(--on-area);
  }
  .p3 {
    --edge: var(--p3);
    --area: var(--p3-area);
    --on: var(--on-area);
  }
  .p4 {
    --edge: var(--p4);
    --area: var(--p4-area);
    --on: var(--ink2);
  }
  .area {
    fill: var(--area);
    stroke: var(--edge);
    stroke-width: 1.5;
  }
  .ring {
    fill: none;
    stroke-linejoin: round;
    animation: ring 1s steps(2, jump-none) infinite;
  }
  .edge {
    stroke: var(--edge);
  }
  .gap {
    stroke: var(--panel);
  }
  text {
    fill: var(--on);
    font-size: 11px;
    font-weight: 700;
    text-anchor: middle;
  }
  @keyframes ring {
    50% {
      opacity: 1;
    }
    to {
      opacity: 0.35;
    }
  }
  @media (prefers-reduced-motion: reduce) {
    .ring {
      animation: none;
    }
  }
</style>
