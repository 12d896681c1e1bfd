<!-- A tag's live value with its unit. A value that is not good has a marker and a reason. -->
<script lang="ts">
  import type { LiveTag } from '../../parts/live.svelte';

  let { live, isLarge = false }: { live: LiveTag; isLarge?: boolean } = $props();

  const { shown } = $derived(live);
  const trust = $derived(shown?.trust ?? 'bad');
  const isLong = $derived((shown?.value.length ?? 0) > 12);
</script>

<span class="reading {trust}" title={shown?.hint || undefined}>
  {#if shown?.glyph}<span class="mark {trust}" aria-hidden="true">{shown.glyph}</span>{/if}
  <span class={['figure', { large: isLarge && !isLong }]} data-testid="value">
    {shown?.value ?? '—'}
  </span>
  <span class="unit quiet">{shown?.unit}</span>
  {#if trust !== 'good'}<span class="why small">
      {trust === 'stale' ? `${shown?.age} old` : (shown?.quality ?? 'Not received')}
    </span>{/if}
</span>

<style>
  .reading {
    display: inline-flex;
    flex-wrap: wrap;
    justify-content: inherit;
    align-items: baseline;
    gap: 0 5px;
  }
  .figure {
    font-weight: 600;
    overflow-wrap: anywhere;
  }
  .large {
    font-size: 26px;
    line-height: 34px;
    letter-spacing: -0.02em;
  }
  .reading:not(.good) :is(.figure, .why) {
    font-weight: 400;
    color: var(--bad);
  }
  .reading.uncertain :is(.figure, .why) {
    color: var(--p2);
  }
</style>
