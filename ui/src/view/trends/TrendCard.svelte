<!-- The plot of a screen's trend card. -->
<script lang="ts">
  import type { Card } from '../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import PagePlot from './PagePlot.svelte';
  import { formatTraces, settingsOfCard } from './settings';

  let { page, card }: { page: AppState; card: Card } = $props();
</script>

<div data-testid="trend-card">
  <PagePlot
    {page}
    subject={formatTraces(card.traces.map(settingsOfCard))}
    defaultMs={(card.windowS || 600) * 1_000}
  />
</div>

<style>
  div {
    flex: 1;
    display: flex;
  }
</style>
