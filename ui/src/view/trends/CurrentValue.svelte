<!--
  A tag's live value with its quality, for the legend of a card. It updates without a redraw of the
  plot.
-->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import { LiveTag } from '../parts/live.svelte';

  let { page, tag }: { page: AppState; tag: string } = $props();

  // svelte-ignore state_referenced_locally (a component is re-created for another page)
  const live = new LiveTag(page, () => tag);
</script>

{#if live.shown}
  {const { value, unit, trust, glyph, quality, hint } = $derived(live.shown)}
  {#if trust !== 'good'}<span class="mark {trust}" role="img" aria-label={quality} title={hint}>
      {glyph}
    </span>{/if}
  <b class="value" data-testid="at">{value}</b> <span class="quiet">{unit}</span>
{/if}
