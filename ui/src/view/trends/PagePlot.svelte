<!--
  A plot within another page. All such plots of a page show the period in its URL, so a zoom in one
  of them moves the others. It is redrawn only when it has scrolled by a pixel, or when its history
  has been fetched again.
-->
<script lang="ts">
  import { untrack } from 'svelte';
  import { hasSetpoint } from '../../command/entry';
  import type { Scale } from '../../data/bands';
  import type { Span } from '../../data/series';
  import { watchNotes } from '../../state/notes.svelte';
  import type { AppState } from '../../state/page.svelte';
  import Link from '../parts/Link.svelte';
  import CurrentValue from './CurrentValue.svelte';
  import { lanesOf, TRACES_MAX, withIsolated } from './lanes';
  import { alarmMarks, marksForTags, marksInSpan, noteMarks } from './marks';
  import NoteButton from './NoteButton.svelte';
  import { lengthOf, limited, windowOfLength, zoomOf, zoomRoute } from './period';
  import Plot from './Plot.svelte';
  import { formatTraces, parseTraces, type Range } from './settings';
  import { traceOf } from './trace';
  import { laneOf } from './value-axis';

  interface Props {
    page: AppState;
    /** The traces, as in a URL. */
    subject: string;
    /** The length of the period if the URL has none, in ms. */
    defaultMs: number;
    /** Replaces the normal range and the alarm limits of the traces. */
    scale?: Scale | undefined;
  }
  let { page, subject, defaultMs, scale }: Props = $props();

  const feed = untrack(() => page.trends.createFeed());
  let width = $state(0);
  let preview = $state.raw<Span>();
  let pinnedMs = $state.raw<number>();

  // These are strings and numbers, so that nothing is fetched again if equal props replace them.
  const configured = $derived(subject);
  let settings = $derived(parseTraces(configured));
  const tagList = $derived(
    settings
      .slice(0, TRACES_MAX)
      .map(({ tag }) => tag)
      .join(),
  );
  const tags = $derived(tagList.split(',').filter(Boolean));

  const zoom = $derived(zoomOf(page.address.route));
  const lengthMs = $derived(lengthOf(page.address.route, defaultMs));
  const until = $derived(zoom?.to ?? page.replayMs);
  const fetchedSpan = $derived.by(() => {
    const to = until ?? (feed.now || page.site.live());
    return { from: to - lengthMs, to };
  });
  const span = $derived(preview ?? fetchedSpan);

  $effect(() => {
    feed.stepMs = lengthMs / (width || 300);
  });
  $effect(() => page.tags.subscribe(tags));
  $effect(() => {
    const request = {
      tags: tags.map((tag) => ({ tag, isWritable: hasSetpoint(page.config.tagOf(tag)) })),
      lengthMs,
      until,
    };
    return untrack(() => feed.follow(request));
  });

  const traces = $derived(
    settings
      .slice(0, TRACES_MAX)
      .map((each) => ({ ...traceOf(page, feed, each, span), ...(scale && { scale }) })),
  );
  const lanes = $derived(lanesOf(traces, false).map(laneOf));

  const notes = watchNotes(
    untrack(() => page),
    () => ({ tags, ...fetchedSpan }),
  );
  const alarms = $derived(marksForTags(alarmMarks([], page.alarms.all, page.config.site), tags));
  const marks = $derived(marksInSpan([...noteMarks(notes.marks), ...alarms], span));

  /** A cursor that was left behind would keep old values in the legend. */
  function onfocusout({
    currentTarget,
    relatedTarget,
  }: FocusEvent & { currentTarget: HTMLElement }) {
    if (
      !currentTarget.contains(relatedTarget as Node | null) &&
      !currentTarget.querySelector('dialog')
    )
      pinnedMs = undefined;
  }

  function onzoom(next: Span | undefined, isPreview = false) {
    preview = next && limited(next, page.site.live());
    if (isPreview) return;
    page.address.go(zoomRoute(preview));
    preview = undefined;
  }

  const defaultRange = (tag: string) =>
    parseTraces(configured).find((each) => each.tag === tag)?.range;
  const isAxisZoomed = $derived(
    settings.some(({ tag, range }) => JSON.stringify(range) !== JSON.stringify(defaultRange(tag))),
  );

  function onrange(changed: readonly string[], range: Range | undefined) {
    settings = settings.map((each) =>
      changed.includes(each.tag) ? { ...each, range: range ?? defaultRange(each.tag) } : each,
    );
  }

  function resetZoom() {
    onrange(tags, undefined);
    onzoom(undefined);
  }

  /** The same plot on the trends page, which would give each trace its own lane by default. */
  const route = $derived({
    page: 'trends',
    subject: formatTraces(
      lanes.flatMap((lane, i) => lane.traces.map((trace) => ({ ...trace.settings, lane: i + 1 }))),
    ),
    window: page.address.route.window || windowOfLength(defaultMs).name,
    ...zoomRoute(zoom),
  });
  const notice = $derived.by(() => {
    if (feed.error) return 'Could not load the history. Retrying.';
    if (settings.length > TRACES_MAX) return `Only the first ${TRACES_MAX} tags are drawn.`;
    return page.access.isRemote ? 'This view has no history.' : '';
  });
</script>

{#snippet current(tag: string)}<CurrentValue {page} {tag} />{/snippet}

<div class="trend" bind:clientWidth={width} {onfocusout}>
  <Plot
    {lanes}
    {span}
    {marks}
    isCompact
    {onzoom}
    {onrange}
    onisolate={(tag, isAdditive) => (settings = withIsolated(settings, tag, isAdditive))}
    current={zoom ? undefined : current}
    bind:pinnedMs
  >
    {#snippet footer(atCursor)}
      <div class="footer small quiet">
        <span class={{ error: feed.error }} title={atCursor}>
          {atCursor || notice || (zoom ? 'Paused' : `The last ${windowOfLength(lengthMs).text}`)}
        </span>
        {#if zoom || isAxisZoomed}<button class="ghost" onclick={resetZoom}>Reset zoom</button>{/if}
        {#if pinnedMs !== undefined}<NoteButton
            {page}
            subject={route.subject}
            {span}
            atMs={pinnedMs}
          />{/if}
        <Link {page} to={route}>Open in Trends</Link>
      </div>
    {/snippet}
  </Plot>
</div>

<style>
  .trend {
    flex: 1;
    min-width: 0;
    display: flex;
    flex-direction: column;
  }
  .footer {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 8px;
    min-height: 28px;
  }
  /* The text stays on one line, so that the screen does not move under the pointer. */
  span {
    flex: 1;
    min-width: 0;
    overflow: hidden;
    white-space: nowrap;
    text-overflow: ellipsis;
  }
  button {
    min-height: 24px;
    padding-block: 0;
  }
  .error {
    color: var(--bad);
  }
</style>
