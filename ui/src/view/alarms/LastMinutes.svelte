<!-- The last ten minutes of an alarm's tag, with its limit. -->
<script lang="ts">
  import { curve } from '../../data/trend';
  import { formatUnit, formatTagValue } from '../../format/number';
  import { Query } from '../../state/query.svelte';
  import type { AppState } from '../../state/page.svelte';
  import Curve from '../parts/Curve.svelte';
  import { TEN_MINUTES } from './performance';

  interface Props {
    page: AppState;
    tag: string;
    unit: string;
    /** NaN for none. */
    limit: number;
  }
  let { page, tag, unit, limit }: Props = $props();

  /** Refresh interval, in ms. A ten-minute curve moves one pixel in two seconds. */
  const EVERY_MS = 2_000;
  const POINTS = 300;

  const query = $derived.by(() => {
    const [tagPath, extraValues] = [tag, Number.isNaN(limit) ? [] : [limit]];
    const fetchData = async () => {
      const to = page.site.live();
      const span = { from: to - TEN_MINUTES, to };
      const history = await page.client.getHistory(tagPath, span, POINTS);
      // The plot's scale includes the limit, but the stated range must not.
      const { lowest, highest } = curve(history, span);
      return { lowest, highest, curve: curve(history, span, [], extraValues) };
    };
    return new Query(fetchData, page.timer, EVERY_MS);
  });
  $effect(() => query.start());

  const format = (value: number) =>
    formatTagValue(
      value,
      page.config.tagOf(tag),
      query.data && query.data.highest - query.data.lowest,
    );
  const range = $derived(
    query.data && !Number.isNaN(query.data.lowest)
      ? `lowest ${format(query.data.lowest)}, highest ${format(query.data.highest)} ${formatUnit(unit)}`
      : 'no data',
  );
</script>

<p class="quiet small">Last 10 min{query.data ? `, ${range}` : ''}</p>
{#if query.data}<Curve curve={query.data.curve} label="The last 10 min: {range}" {limit} />{/if}
{#if query.error}<p class="quiet small">Could not load the history. Retrying.</p>{/if}
