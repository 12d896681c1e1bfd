<!-- A tag's recent history, with a choice of the period. Its axis follows the data. -->
<script lang="ts">
  import type { Scale } from '../../data/bands';
  import type { AppState } from '../../state/page.svelte';
  import PagePlot from '../trends/PagePlot.svelte';
  import { parseWindow, zoomOf, zoomRoute } from '../trends/period';
  import { formatTraces } from '../trends/settings';
  import { windowNamed, WINDOWS } from '../windows';
  import Tabs from './Tabs.svelte';

  interface Props {
    page: AppState;
    tag: string;
    /** Further tags that share its axis. */
    others?: readonly string[];
    /** Replaces the tag's normal range and alarm limits, for example with those of a draft. */
    scale?: Scale | undefined;
  }
  let { page, tag, others = [], scale }: Props = $props();

  const { route } = $derived(page.address);
</script>

<div class="trend" data-testid="trend">
  <Tabs
    label="Time range"
    options={WINDOWS.slice(1).map(({ name }) => ({ name, text: name }))}
    chosen={zoomOf(route) ? '' : parseWindow(route.window).name}
    onchoose={(window) => page.address.go({ window, ...zoomRoute(undefined) })}
  />
  <PagePlot
    {page}
    subject={formatTraces([tag, ...others].map((tag) => ({ tag, range: {} })))}
    defaultMs={windowNamed('').ms}
    {scale}
  />
</div>

<style>
  .trend {
    flex: none;
    display: flex;
    flex-direction: column;
    gap: 4px;
    min-width: 0;
  }
</style>
