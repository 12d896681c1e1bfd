<!-- A sparkline of a tag's last ten minutes, on the scale of its indicator. -->
<script lang="ts">
  import { curve } from '../../data/trend';
  import { formatNumber } from '../../format/number';
  import { Query } from '../../state/query.svelte';
  import type { AppState } from '../../state/page.svelte';
  import { placeOn } from './spark';

  let { page, tag, name }: { page: AppState; tag: string; name: string } = $props();

  const SPAN_MS = 600_000;
  /**
   * The line is about 200 pixels long and moves one pixel in three seconds, so a slow refresh is
   * enough.
   */
  const POINTS = 100;
  const EVERY_MS = 10_000;

  // This is a separate derived value so that the line is not reloaded when the list is rebuilt with
  // the same tag.
  const stableTag = $derived(tag);
  const query = $derived.by(() => {
    // This read makes the query depend on the tag. The read in `fetchData` happens too late.
    void stableTag;
    const fetchData = async () => {
      const to = page.site.live();
      const span = { from: to - SPAN_MS, to };
      return curve(await page.client.getHistory(stableTag, span, POINTS), span);
    };
    return new Query(fetchData, page.timer, EVERY_MS);
  });
  $effect(() => query.start());

  const drawn = $derived(query.data);
  const placed = $derived(drawn && placeOn(page.config.scaleOf(tag), drawn));
  const range = $derived(
    drawn && !Number.isNaN(drawn.lowest)
      ? `${formatNumber(drawn.lowest)} to ${formatNumber(drawn.highest)}`
      : 'no data',
  );
</script>

<div>
  <span class="quiet small">{name}</span>
  <span class="line">
    {#if drawn && placed}
      <svg
        viewBox="0 0 1000 100"
        preserveAspectRatio="none"
        role="img"
        aria-label="{name}, the last 10 min: {range}"
      >
        {#if placed.normal}<rect
            class="normal"
            width="1000"
            y={placed.normal.y}
            height={placed.normal.height}
          />{/if}
        {#each drawn.gaps as gap, i (i)}
          <rect class="gap" x={gap.left * 1000} width={Math.max(4, gap.width * 1000)} height="100">
            <title>{gap.why}</title>
          </rect>
        {/each}
        <path d={drawn.line} transform={placed.transform} />
      </svg>
    {/if}
  </span>
</div>

<style>
  div {
    grid-column: 1 / -1;
    display: grid;
    grid-template-columns: subgrid;
    align-items: center;
    min-height: 22px;
  }
  .small {
    grid-column: 2;
    line-height: 1.2;
    overflow-wrap: anywhere;
  }
  .line {
    grid-column: 3 / -1;
  }
  svg {
    display: block;
    width: 100%;
    height: 16px;
    overflow: visible;
  }
  .normal {
    fill: var(--track);
  }
  .gap {
    fill: var(--panel);
  }
  path {
    fill: none;
    stroke: var(--live);
    stroke-width: 1.5;
    vector-effect: non-scaling-stroke;
  }
</style>
