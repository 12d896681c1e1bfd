<!-- The recent history of the lab's most important measurements. It is absent if there are none. -->
<script lang="ts">
  import { MediaQuery } from 'svelte/reactivity';
  import { leadingGroups } from '../../data/importance';
  import type { AppState } from '../../state/page.svelte';
  import PagePlot from '../trends/PagePlot.svelte';
  import { formatTraces, inLanes } from '../trends/settings';
  import { windowNamed } from '../windows';

  let { page }: { page: AppState } = $props();

  /** Two lanes fit below the segments' cards in a laptop's window, and three in a taller one. */
  const tall = new MediaQuery('min-height: 960px');

  const site = $derived(page.config.site);
  const groups = $derived(site ? leadingGroups(site, tall.current ? 3 : 2) : []);
  // The cards show each value on its whole scale, so these axes follow the data.
  const subject = $derived(formatTraces(inLanes(groups).map((trace) => ({ ...trace, range: {} }))));
</script>

{#if subject}
  <section class="card" aria-label="Trends">
    <PagePlot {page} {subject} defaultMs={windowNamed('').ms} />
  </section>
{/if}

<style>
  section {
    flex: 1;
    display: flex;
    padding-bottom: 2px;
  }
</style>
