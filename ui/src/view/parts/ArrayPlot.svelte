<!--
  The latest array of an array tag: a curve for one dimension, and an image for more. A button has
  the device read it again.
-->
<script lang="ts">
  import { describeError } from '../../api/client';
  import { curveOf, HEIGHT, imageOf, type TagArray, WIDTH } from '../../data/array';
  import { formatBound, formatInteger, formatUnit } from '../../format/number';
  import { formatZonedClock } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import { LiveTag } from './live.svelte';

  interface Props {
    page: AppState;
    tag: string;
  }
  let { page, tag }: Props = $props();

  /**
   * The pause between two checks for a new array. An array is downloaded only if its summary has
   * changed.
   */
  const EVERY_MS = 500;
  /** The largest side of an image in pixels, which is about the width of the widest panel. */
  const IMAGE_SIDE_MAX = 600;

  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => tag);
  const xTag = $derived(live.reading?.x ?? '');
  // svelte-ignore state_referenced_locally (`page` never changes)
  const liveX = new LiveTag(page, () => xTag);
  $effect(() => (xTag ? page.tags.subscribe([xTag]) : undefined));

  /** Returns a query that follows the array of a tag. */
  function follow(path: string, source: LiveTag): Query<TagArray | undefined> {
    let fetched: { summary: string | undefined; array: TagArray | undefined } | undefined;
    const fetchIfChanged = async () => {
      const summary = source.shown?.value;
      const isMissing = !fetched?.array && source.shown?.trust === 'good';
      if (!fetched || isMissing || fetched.summary !== summary)
        fetched = { summary, array: path ? await page.client.getArray(path) : undefined };
      return fetched.array;
    };
    return new Query(fetchIfChanged, page.timer, EVERY_MS);
  }
  const query = $derived(follow(tag, live));
  const xQuery = $derived(follow(xTag, liveX));
  $effect(() => query.start());
  $effect(() => xQuery.start());

  const array = $derived(query.data);
  const xs = $derived(
    xQuery.data?.values.length === array?.values.length ? xQuery.data?.values : undefined,
  );
  const curve = $derived(array?.shape.length === 1 ? curveOf(array.values, xs) : undefined);
  const image = $derived(
    array && array.shape.length > 1 && array.values.length > 0
      ? imageOf(array, IMAGE_SIDE_MAX)
      : undefined,
  );
  const unit = $derived(formatUnit(live.reading?.unit ?? ''));
  const xTitle = $derived(
    xs ? `${xTag.split('/').at(-1)} ${formatUnit(liveX.reading?.unit ?? '')}` : 'index',
  );
  const size = $derived(array?.shape.map(formatInteger).join(' × ') ?? '');

  let canvas = $state<HTMLCanvasElement>();
  $effect(() => {
    if (!canvas || !image) return;
    [canvas.width, canvas.height] = [image.width, image.height];
    canvas.getContext('2d')?.putImageData(new ImageData(image.pixels, image.width), 0, 0);
  });

  let measurement = $state.raw({ tag: '', isRunning: false, error: '' });
  async function measure(): Promise<void> {
    const measured = tag;
    measurement = { tag: measured, isRunning: true, error: '' };
    const tags = xTag && !xQuery.data ? [xTag, measured] : [measured];
    const error = await page.client.measure(tags).then(
      (readings) => readings.find(({ why }) => why)?.why ?? '',
      (failure) => describeError(failure).message,
    );
    if (measurement.tag === measured) measurement = { tag: measured, isRunning: false, error };
  }
  const isMeasuring = $derived(measurement.tag === tag && measurement.isRunning);
</script>

<div class="array" data-testid="array">
  <div class="bar">
    <span class="quiet">
      {array
        ? `${size} points, read at ${formatZonedClock(array.timeMs)}`
        : query.fetchedMs
          ? 'No array yet.'
          : ''}
    </span>
    {#if page.isOperable}<button disabled={isMeasuring} onclick={measure}>
        {isMeasuring ? 'Reading …' : 'Read now'}
      </button>{/if}
  </div>
  <div class={{ unreliable: live.shown?.trust !== 'good' || query.error }}>
    {#if curve}
      <div class="plot">
        <div class="y quiet">
          <span>{formatBound(curve.y.top)}</span>
          <span>{unit}{curve.y.isLog ? ' (log)' : ''}</span>
          <span>{formatBound(curve.y.bottom)}</span>
        </div>
        <svg
          viewBox="0 0 {WIDTH} {HEIGHT}"
          preserveAspectRatio="none"
          role="img"
          aria-label="A curve of {size} points over {xTitle}"
        >
          <path class="grid" d="M0 {HEIGHT / 2}H{WIDTH}M{WIDTH / 2} 0V{HEIGHT}" />
          <path class="line" d={curve.path} />
        </svg>
        <div class="x bar quiet">
          <span>{formatBound(curve.x.bottom)}</span>
          <span>{xTitle}</span>
          <span>{formatBound(curve.x.top)}</span>
        </div>
      </div>
    {:else if image}
      <canvas
        bind:this={canvas}
        aria-label="An image of {size} points"
        style:aspect-ratio="{array?.shape[1]} / {array?.shape[0]}"
      ></canvas>
      <p class="quiet">
        Black is {formatBound(image.bottom)}, and white is {formatBound(image.top)}
        {unit}
      </p>
    {/if}
  </div>
  {#if measurement.tag === tag && measurement.error}<p role="status">
      The device was not read: {measurement.error}
    </p>{/if}
  {#if query.error}<p class="quiet" role="status">
      Could not load the array: {query.error}. Retrying.
    </p>{/if}
</div>

<style>
  .array {
    display: flex;
    flex-direction: column;
    gap: 4px;
  }
  .bar {
    display: flex;
    justify-content: space-between;
    align-items: baseline;
    gap: 8px;
  }
  .bar > button {
    flex: none;
  }
  .plot {
    display: grid;
    grid-template-columns: auto minmax(0, 1fr);
    gap: 2px 6px;
  }
  .y {
    display: flex;
    flex-direction: column;
    justify-content: space-between;
    text-align: right;
  }
  .x {
    grid-column: 2;
  }
  svg,
  canvas {
    display: block;
    width: 100%;
    background: var(--panel);
    border: 1px solid var(--line);
  }
  svg {
    height: 160px;
    overflow: visible;
  }
  canvas {
    min-height: 24px;
    max-height: 360px;
    image-rendering: pixelated;
  }
  path {
    fill: none;
    stroke: var(--track);
    vector-effect: non-scaling-stroke;
  }
  .line {
    stroke: var(--live);
    stroke-width: 1.5;
    stroke-linecap: round;
    stroke-linejoin: round;
  }
  .unreliable .line {
    stroke: var(--ink2);
    stroke-width: 1;
  }
  .unreliable :is(svg, canvas) {
    border: 1px dashed var(--ink2);
  }
</style>
