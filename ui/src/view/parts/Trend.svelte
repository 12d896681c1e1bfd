<!-- A tag's recent history: a curve, and the reasons for its gaps. -->
<script lang="ts">
  import { curve } from '../../data/trend';
  import { formatUnit, formatTagValue } from '../../format/number';
  import { formatClock, formatDay, formatSpan, zoneLabel } from '../../format/time';
  import { Query } from '../../state/query.svelte';
  import type { AppState } from '../../state/page.svelte';
  import { DAY, windowNamed, WINDOWS } from '../windows';
  import Curve from './Curve.svelte';
  import Link from './Link.svelte';
  import Tabs from './Tabs.svelte';

  interface Props {
    page: AppState;
    tag: string;
    unit: string;
    /** Whether the tag has setpoints, which are then drawn too. */
    writable: boolean;
    /** Use a taller plot with value labels. */
    tall?: boolean;
  }
  let { page, tag, unit, writable, tall = false }: Props = $props();

  /** Refresh intervals. A ten-minute curve moves one pixel in two seconds. A curve longer than eight hours needs minutes per pixel. */
  const EVERY_MS = 2_000;
  const LONG_SPAN_EVERY_MS = 30_000;
  /** Number of rows per query, which is one for each pixel of a narrow panel. */
  const POINTS = 300;
  /** Number of gaps to describe in text, longest first. All gaps are drawn. */
  const DESCRIBED_GAPS_MAX = 3;

  const chosen = $derived(windowNamed(page.address.route.window));
  const query = $derived.by(() => {
    const [tagPath, length, withSetpoints] = [tag, chosen.ms, writable];
    const fetchData = async () => {
      const to = page.site.live();
      const span = { from: to - length, to };
      const history = await page.client.getTrend(tagPath, span, POINTS, withSetpoints);
      return { span, ...curve(history.read, span, history.commanded) };
    };
    return new Query(fetchData, page.timer, length < DAY ? EVERY_MS : LONG_SPAN_EVERY_MS);
  });
  $effect(() => query.start());

  const shown = $derived(query.data);
  const describedGaps = $derived.by(() => {
    const longest = (shown?.gaps ?? []).toSorted((a, b) => b.to - b.from - (a.to - a.from)).slice(0, DESCRIBED_GAPS_MAX);
    return longest.sort((a, b) => a.from - b.from);
  });
  const formatTime = $derived(chosen.ms < DAY ? formatClock : formatDay);
  const format = (value: number) => formatTagValue(value, page.config.tagOf(tag), shown && shown.highest - shown.lowest);
  const range = $derived(
    shown && !Number.isNaN(shown.lowest)
      ? `lowest ${format(shown.lowest)}, highest ${format(shown.highest)} ${formatUnit(unit)}`
      : 'no data',
  );
</script>

<div class="trend" data-testid="trend">
  <div class="bar">
    <span class="quiet">{shown ? range : ''}</span>
    <Tabs
      label="How far back"
      options={WINDOWS.slice(1).map(({ name }) => ({ name, text: name }))}
      chosen={chosen.name}
      onchoose={(window) => page.address.go({ window })}
    />
  </div>
  {#if shown}
    <div class="picture" class:tall>
      <Curve curve={shown} label="The last {chosen.name}: {range}" normal={page.config.scaleOf(tag)?.normal} />
      {#if tall && !Number.isNaN(shown.lowest)}
        <span class="quiet">{format(shown.highest)}</span>
        <span class="quiet">{format(shown.lowest)}</span>
      {/if}
    </div>
    <div class="bar quiet">
      <span>{formatTime(shown.span.from)}</span>
      <Link {page} to={{ ...page.trends.with(tag), window: chosen.name }}>Open in Trends</Link>
      <span>{formatTime(shown.span.to)} {zoneLabel(shown.span.to)}</span>
    </div>
    {#each describedGaps as gap, i (i)}
      <p class="quiet" data-testid="gap">{formatTime(gap.from)}, {formatSpan(gap.to - gap.from)}: {gap.why}</p>
    {/each}
  {/if}
  {#if query.error}<p class="quiet" role="status">Could not load the history. Retrying.</p>{/if}
</div>

<style>
  .trend {
    display: flex;
    flex-direction: column;
    gap: 4px;
  }
  /* The labels sit beside the top and bottom of the curve. */
  .tall {
    display: grid;
    grid-template: 1fr 1fr / minmax(0, 1fr) auto;
    gap: 0 8px;
  }
  .tall > :global(svg) {
    grid-row: 1 / 3;
    height: 150px;
  }
  .tall > span:last-child {
    align-self: end;
  }
  .bar {
    display: flex;
    justify-content: space-between;
    align-items: baseline;
    flex-wrap: wrap;
    gap: 2px 8px;
  }
</style>
