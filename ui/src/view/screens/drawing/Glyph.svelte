<!--
  The shape of a symbol. It is filled while it is on, and hatched unless it is reliably on or off.
-->
<script lang="ts">
  import { specOf } from './symbols';

  let {
    symbol,
    isOn = false,
    isHatched = false,
  }: { symbol: string; isOn?: boolean; isHatched?: boolean } = $props();

  const id = $props.id();
  const { body, detail, outer } = $derived(specOf(symbol));
</script>

<svg viewBox="-20 -20 40 40" class={{ on: isOn && !isHatched }} aria-hidden="true">
  <path d={outer} />
  <path class="body" d={body} />
  {#if isHatched}
    <pattern {id} width="5" height="5" patternUnits="userSpaceOnUse" patternTransform="rotate(45)">
      <path d="M2.5 0v5" />
    </pattern>
    <path d={body} fill="url(#{id})" />
  {:else}
    <path class="detail" d={detail} />
  {/if}
</svg>

<style>
  svg {
    display: block;
    width: 100%;
    fill: none;
    stroke: var(--outline, currentColor);
    stroke-width: 1.7;
    stroke-linecap: round;
    stroke-linejoin: round;
    forced-color-adjust: none;
  }
  .body {
    fill: var(--panel);
  }
  .on .body {
    fill: var(--outline);
  }
  .on .detail {
    stroke: var(--panel);
  }
</style>
