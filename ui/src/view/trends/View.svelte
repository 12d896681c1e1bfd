<!--
  The trends page: up to ten tags as curves, live or for any past span, with events and statistics.
-->
<script lang="ts" module>
  import { TRENDS, VALUE_AXIS } from '../keys';

  export const title = 'Trends';
  export const digit = 4;
  export const audience = 'viewers';
  export const replay = 'own';
  export const keys = [TRENDS, VALUE_AXIS];
</script>

<script lang="ts">
  import { untrack } from 'svelte';
  import { hasSetpoint } from '../../command/entry';
  import { takeoversIn } from '../../data/from-audit';
  import { Journal } from '../../data/journal';
  import type { Span } from '../../data/series';
  import { formatDate, startOfDay } from '../../format/time';
  import { watchNotes } from '../../state/notes.svelte';
  import { Query } from '../../state/query.svelte';
  import type { AppState } from '../../state/page.svelte';
  import { actionOf, isTyping } from '../keys';
  import Empty from '../parts/Empty.svelte';
  import Icon from '../parts/Icon.svelte';
  import { formatUrlTime } from '../route';
  import AddToScreen from '../screens/AddToScreen.svelte';
  import AddTag from './AddTag.svelte';
  import Against from './Against.svelte';
  import AxisDialog from './AxisDialog.svelte';
  import { cardOf } from './card';
  import Day from './Day.svelte';
  import { fetchEvents } from './events';
  import ExportDialog from './ExportDialog.svelte';
  import Footer from './Footer.svelte';
  import { lanesOf, SEPARATE_TRACES_MAX, TRACES_MAX, withChange, withIsolated } from './lanes';
  import {
    marksForTags,
    commandMarks,
    mergeOverlapping,
    journalCompleteSince,
    alarmMarks,
    noteMarks,
    takeoverMarks,
    marksInSpan,
  } from './marks';
  import NoteButton from './NoteButton.svelte';
  import { limited, parseWindow, zoomOf, zoomRoute } from './period';
  import PeriodBar from './PeriodBar.svelte';
  import Plot from './Plot.svelte';
  import Presets from './Presets.svelte';
  import { fitted, formatTraces, inLanes, parseTraces, type TraceSettings } from './settings';
  import Statistics from './Statistics.svelte';
  import { tagOptions, suggested } from './tag-options';
  import { tagInfo, traceOf } from './trace';
  import { laneOf } from './value-axis';

  let { page }: { page: AppState } = $props();

  /**
   * Polling interval for recorded events, in ms. The latest alarms, commands and takeovers arrive
   * live, so it can be long.
   */
  const RECORDS_EVERY_MS = 60_000;
  /**
   * A live plot scrolls by one pixel of a wide screen, but at least once a second, because its
   * legend shows the current values.
   */
  const PIXELS = 1_000;
  const STEP_MS_MAX = 1_000;
  /**
   * Rows per tag in an X–Y plot. Means would hide the scatter, and this covers an hour of one
   * sample per second.
   */
  const XY_POINTS = 4_000;

  const { client, timer, trends } = untrack(() => page);
  const { feed } = trends;

  /** The time of the pinned cursor. */
  let pinnedMs = $state.raw<number>();
  /**
   * The span during a gesture. It enters the URL, and its data is fetched, when the gesture ends.
   */
  let preview = $state.raw<Span>();
  /** The tag whose axis dialog is open. */
  let editedTag = $state('');
  let isExporting = $state(false);
  let plot = $state<HTMLElement>();

  /** The traces that are shown until the user chooses any. They stay out of the URL. */
  let suggestion = $state<string>();

  const route = $derived(page.address.route);
  const subject = $derived(route.subject || (suggestion ?? ''));
  const isSuggested = $derived(subject !== route.subject);
  const settings = $derived(parseTraces(subject));
  // A change of the axes leaves this text equal, so nothing is fetched again.
  const tagList = $derived(
    settings
      .slice(0, TRACES_MAX)
      .map(({ tag }) => tag)
      .join(),
  );
  const tags = $derived(tagList.split(',').filter(Boolean));
  const isXy = $derived(route.tab === 'xy' && tags.length > 1);
  const timeWindow = $derived(parseWindow(route.window));
  const zoom = $derived(zoomOf(route));
  const lengthMs = $derived(zoom ? zoom.to - zoom.from : timeWindow.ms);
  const { replayMs } = $derived(page.address);
  /** During replay, the replay time is centred if enough time has passed since. */
  const replayEndMs = $derived(
    replayMs !== undefined && replayMs + lengthMs / 2 < page.site.ms
      ? replayMs + lengthMs / 2
      : undefined,
  );
  const until = $derived(zoom?.to ?? (Date.parse(route.at) || replayEndMs));
  $effect(() => {
    pinnedMs = replayMs;
  });
  const fetchedSpan: Span = $derived.by(() => {
    const to = until ?? (feed.now || page.site.live());
    return { from: to - lengthMs, to };
  });
  const span = $derived(preview ?? fetchedSpan);

  const site = $derived(page.config.site);
  const choices = $derived(tagOptions(site));

  // Restore the tags from the last visit. On the first visit, suggest some.
  $effect(() => {
    if (route.subject !== '')
      trends.lastRoute = {
        subject: route.subject,
        window: route.window,
        at: route.at,
        ...zoomRoute(zoom),
      };
    else if (!trends.lastRoute && suggestion === undefined && site && page.alarms.query.data)
      suggestion = formatTraces(fitted(inLanes(suggested(site, page.alarms.all))));
  });
  untrack(() => {
    if (route.subject === '' && trends.lastRoute) page.address.go(trends.lastRoute);
  });

  $effect(() => page.tags.subscribe(tags));
  $effect(() => {
    feed.stepMs = Math.min(STEP_MS_MAX, lengthMs / PIXELS);
    const followed = tags.map((tag) => ({ tag, isWritable: hasSetpoint(page.config.tagOf(tag)) }));
    const request = { tags: followed, lengthMs, until, points: isXy ? XY_POINTS : undefined };
    return untrack(() => feed.follow(request));
  });
  const alarmJournal = new Journal(client.listAlarmJournal);
  const firstDay = $derived(startOfDay(fetchedSpan.from));
  const journal = new Query(() => alarmJournal.read(firstDay), timer, RECORDS_EVERY_MS);
  $effect(() => {
    void firstDay;
    return journal.start();
  });
  const events = new Query(() => fetchEvents(client, tags, fetchedSpan), timer, RECORDS_EVERY_MS);
  $effect(() => {
    void [lengthMs, until];
    return tags.length > 0 ? events.start() : undefined;
  });

  const traces = $derived(
    settings.slice(0, TRACES_MAX).map((each) => traceOf(page, feed, each, span)),
  );
  const laneTraces = $derived(lanesOf(traces, traces.length <= SEPARATE_TRACES_MAX));
  const lanes = $derived(laneTraces.map(laneOf));
  const overflow = $derived(settings.slice(TRACES_MAX));

  const unitOf = (tag: string) => tagInfo(page, tag)?.unit ?? feed.history.get(tag)?.unit ?? '';
  const raised = $derived(alarmMarks(journal.data ?? [], page.alarms.all, site));
  const commands = $derived(
    commandMarks(
      [...(events.data?.commands ?? []), ...page.commands.latest],
      tags,
      unitOf,
      (tag) => tagInfo(page, tag)?.labels,
    ),
  );
  const takeovers = $derived(
    takeoversIn(events.data?.moves ?? [], page.site.cluster?.takeovers ?? []),
  );
  const alarms = $derived(marksForTags(raised, tags));
  const notes = watchNotes(
    untrack(() => page),
    () => ({ tags, ...fetchedSpan }),
  );
  const marks = $derived(
    marksInSpan(
      [
        ...alarms,
        ...mergeOverlapping(marksInSpan(commands, span), span.to - span.from),
        ...takeoverMarks(takeovers, tags, span.to),
        ...noteMarks(notes.marks),
      ],
      span,
    ),
  );

  /** Shows these traces. If only hidden ones are left, all are shown. */
  function show(next: readonly TraceSettings[]) {
    const visible = next.every(({ isHidden }) => isHidden)
      ? next.map((each) => ({ ...each, isHidden: false }))
      : next;
    suggestion = '';
    page.address.go({ subject: formatTraces(visible) });
  }
  const without = (tag: string) => settings.filter((each) => each.tag !== tag);

  /** The first tag that the user adds replaces the suggested ones. */
  const add = (tag: string) => show(isSuggested ? [{ tag }] : [...without(tag), { tag }]);

  /**
   * The default time of a new note. A zoomed or paused plot does not reach the present, so it would
   * not show a note at that time.
   */
  const noteMs = $derived.by(() => {
    if (pinnedMs !== undefined && pinnedMs >= span.from && pinnedMs <= span.to) return pinnedMs;
    return zoom ? (zoom.from + zoom.to) / 2 : until;
  });

  function onzoom(next: Span | undefined, isPreview = false) {
    preview = next && limited(next, page.site.live());
    if (isPreview) return;
    page.address.go(zoomRoute(preview));
    preview = undefined;
  }

  /**
   * Ends the span at a whole second, which is the resolution of `at`. A future time switches to
   * live.
   */
  function seek(time: number | undefined) {
    const isPast = time !== undefined && time < page.site.live();
    if (zoom && isPast) onzoom({ from: time - lengthMs, to: time });
    else page.address.go({ at: isPast ? formatUrlTime(time - 999) : '', ...zoomRoute(undefined) });
  }
  const pause = () => seek(until === undefined ? page.site.live() - 1 : undefined);

  function onKey(event: KeyboardEvent) {
    // Space also activates the focused button or link.
    const isOnButton = event.target instanceof HTMLElement && event.target.matches('button, a');
    if (
      isTyping(event) ||
      isOnButton ||
      !page.operator.hasKeys ||
      actionOf(event, TRENDS) !== 'pause'
    )
      return;
    event.preventDefault();
    pause();
  }

  const rangeText = $derived.by(() => {
    if (zoom) return `${formatDate(zoom.from)} to ${formatDate(zoom.to)}`;
    return until
      ? `The ${timeWindow.text} until ${formatDate(until)}`
      : `The last ${timeWindow.text}`;
  });
</script>

<svelte:window onkeydown={onKey} />

<div class="toolbar">
  <AddTag {choices} {site} isFull={tags.length >= TRACES_MAX} onadd={add} />
  <Presets
    {page}
    tags={formatTraces(settings).split(',').filter(Boolean)}
    onchoose={(saved) => show(parseTraces(saved.join()))}
  />
  {#if isSuggested}
    <span class="quiet no-phone">These are suggestions. Your first tag replaces them.</span>
  {/if}
  {#if tags.length > 0}
    <span class="push"></span>
    {#if tags.length > 1}
      <button
        aria-pressed={isXy}
        class={{ primary: isXy }}
        title="Plot one tag against another"
        onclick={() => page.address.go({ tab: isXy ? '' : 'xy' })}
      >
        X–Y
      </button>
    {/if}
    {#if !isXy}<AddToScreen {page} card={cardOf(lanes, lengthMs)} />{/if}
    <button onclick={() => (isExporting = true)}>
      <Icon name="download" /><span class="no-phone">Export</span>
    </button>
  {/if}
</div>

{#if tags.length === 0}
  <div class="card">
    <Empty icon="trend" title="No tags in this plot">Add a tag by its name or description.</Empty>
  </div>
{:else}
  <section class="card" aria-label="Curves" bind:this={plot}>
    <PeriodBar
      {span}
      nowMs={page.site.ms}
      windowName={zoom ? '' : timeWindow.name}
      isLive={until === undefined}
      onwindow={(window) => page.address.go({ window, ...zoomRoute(undefined) })}
      onpause={pause}
      {onzoom}
    />
    {#if isXy}
      <Against
        {traces}
        intervalMs={Math.max(...tags.map((tag) => feed.history.get(tag)?.intervalMs ?? 0))}
        onchoose={(tag) => show([...settings.filter((each) => each.tag === tag), ...without(tag)])}
      />
      {#if feed.error}<p class="error-text" role="status">
          Could not load the history. Retrying.
        </p>{/if}
    {:else}
      <Plot
        {lanes}
        {span}
        {marks}
        {onzoom}
        onisolate={(tag, isAdditive) => show(withIsolated(settings, tag, isAdditive))}
        onedit={(tag) => (editedTag = tag)}
        onrange={(changed, range) =>
          show(settings.map((each) => (changed.includes(each.tag) ? { ...each, range } : each)))}
        bind:pinnedMs
      >
        {#snippet footer(atCursor)}<div class="toolbar footer">
            <Footer {atCursor} hasError={feed.error !== ''} /><NoteButton
              {page}
              {subject}
              {span}
              atMs={noteMs}
            />
          </div>{/snippet}
      </Plot>
    {/if}
  </section>
  {#if editedTag}
    <AxisDialog
      tag={editedTag}
      {lanes}
      onapply={(changed) => show([...withChange(laneTraces, changed), ...overflow])}
      onclose={() => (editedTag = '')}
    />
  {/if}
  {#if isExporting && plot}<ExportDialog
      {page}
      {lanes}
      {span}
      {plot}
      {isXy}
      onclose={() => (isExporting = false)}
    />{/if}
  {#if page.access.isRemote}
    <p class="quiet small">This view has no history: a curve starts when it is added.</p>
  {:else if events.error}
    <p class="quiet small">Could not load older commands and takeovers. Retrying.</p>
  {:else if events.data?.isPartial && page.access.denial('SetSetpoint', tags)}
    <p class="quiet small">Older commands are marked only on tags that you operate.</p>
  {:else if events.data && events.data.completeSinceMs > span.from}
    <p class="quiet small">
      Before {formatDate(events.data.completeSinceMs)}, commands and takeovers may be missing.
    </p>
  {/if}
  {#if overflow.length > 0}
    <p class="card" role="status">
      Not shown: {overflow.map(({ tag }) => tag).join(', ')}. The limit is ten tags.
    </p>
  {/if}
  <Statistics
    {page}
    traces={laneTraces.flat()}
    title={rangeText}
    {lengthMs}
    {until}
    onremove={page.isOperable || page.access.isRemote ? (tag) => show(without(tag)) : undefined}
  />
{/if}
{#if journal.data && !page.access.isRemote}<Day
    {span}
    now={page.site.ms}
    {raised}
    knownMs={journalCompleteSince(journal.data)}
    onseek={seek}
    cursorMs={pinnedMs === replayMs ? undefined : pinnedMs}
    onreplay={(ms) => page.address.go({ past: formatUrlTime(ms) })}
  />{/if}

<style>
  section {
    flex: 1 0 auto;
    display: flex;
    flex-direction: column;
    padding-bottom: 4px;
  }
  .footer {
    min-height: 28px;
    margin: 4px 0;
  }
</style>
