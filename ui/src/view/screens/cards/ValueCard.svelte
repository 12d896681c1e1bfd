<!-- One reading in large digits, with its scale and its recent history. -->
<script lang="ts">
  import { numberOf } from '../../../data/store';
  import { curve } from '../../../data/trend';
  import { formatTagValue } from '../../../format/number';
  import type { AppState } from '../../../state/page.svelte';
  import { Query } from '../../../state/query.svelte';
  import ArrayPlot from '../../parts/ArrayPlot.svelte';
  import Curve from '../../parts/Curve.svelte';
  import Indicator from '../../parts/Indicator.svelte';
  import { LiveTag } from '../../parts/live.svelte';
  import { lengthOf, windowOfLength, zoomOf } from '../../trends/period';
  import { canPlot } from '../cards';
  import Reading from './Reading.svelte';

  let { page, tag }: { page: AppState; tag: string } = $props();

  const SPAN_MS = 600_000;
  /**
   * The curve is about 250 pixels long and moves one pixel in two seconds, so a slow refresh is
   * enough.
   */
  const POINTS = 120;
  const EVERY_MS = 10_000;
  /** A longer curve is fetched once for each of its points, but at least this often. */
  const EVERY_MS_MAX = 300_000;

  // This is a separate derived value so that the subscription and the curve are kept when another
  // field of the card changes.
  const path = $derived(tag);
  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => path);
  $effect(() => page.tags.subscribe([path]));

  const config = $derived(page.config.tagOf(path));
  const scale = $derived(page.config.scaleOf(path));
  const hasCurve = $derived(canPlot(config) && config?.type !== 'bool' && !page.access.isRemote);
  const lengthMs = $derived(lengthOf(page.address.route, SPAN_MS));
  const until = $derived(zoomOf(page.address.route)?.to);
  const period = $derived(until === undefined ? windowOfLength(lengthMs).name : 'Zoomed');
  const query = $derived.by(() => {
    const [queried, length, end] = [path, lengthMs, until];
    const fetchData = async () => {
      const to = end ?? page.site.live();
      const span = { from: to - length, to };
      return curve(await page.client.getHistory(queried, span, POINTS), span);
    };
    return new Query(
      fetchData,
      page.timer,
      Math.max(EVERY_MS, Math.min(EVERY_MS_MAX, length / POINTS)),
    );
  });
  $effect(() => (hasCurve ? query.start() : undefined));

  const drawn = $derived(query.error || Number.isNaN(query.data?.lowest) ? undefined : query.data);
  const range = $derived(
    [
      ...new Set(
        drawn &&
          [drawn.lowest, drawn.highest].map((end) =>
            formatTagValue(end, config, drawn.highest - drawn.lowest),
          ),
      ),
    ].join(' to '),
  );
</script>

<p><Reading {live} isLarge /></p>
{#if scale}<Indicator
    value={live.number}
    setpoint={numberOf(live.reading?.setpoint?.value)}
    {scale}
    ends
  />{/if}
{#if live.reading?.isArray}
  <ArrayPlot {page} tag={path} />
{:else if hasCurve}
  <div class="history">
    <div class="curve">
      {#if drawn}<Curve
          curve={drawn}
          label="{until === undefined ? 'The last ' : ''}{period}: {range}"
        />{/if}
    </div>
    <p class="quiet small">
      <span>{period}</span>
      {drawn ? range : query.error ? 'Not loaded' : query.data ? 'No data' : ''}
    </p>
  </div>
{/if}

<style>
  .history {
    flex: 1;
    display: flex;
    flex-direction: column;
    justify-content: end;
    gap: 2px;
  }
  .curve {
    flex: 1;
    position: relative;
    min-height: 36px;
    max-height: 140px;
  }
  .curve > :global(svg) {
    position: absolute;
    height: 100%;
    padding: 3px 0;
    border: 0;
    background: none;
  }
  .curve :global(svg .gap) {
    opacity: 0.45;
  }
  .small {
    display: flex;
    flex-wrap: wrap;
    justify-content: space-between;
    gap: 0 8px;
  }
</style>
