<!--
  The logbook: notes, reasons of commands, comments on alarms, and changed limits and parameters,
  newest first. The URL holds the search and the filters.
-->
<script lang="ts" module>
  export const title = 'Logbook';
  export const isSecondary = true;
</script>

<script lang="ts">
  import { describeError } from '../../api/client';
  import { changeOf, isBookkeepingCommand } from '../../data/audit-text';
  import { formatLocalInput, formatMoment } from '../../format/time';
  import type { LogbookEntry } from '../../gen/labkeeper/v1/logbook_pb.js';
  import { PAGE_ENTRIES_MAX, watchLogbook } from '../../state/notes.svelte';
  import type { AppState } from '../../state/page.svelte';
  import Check from '../parts/Check.svelte';
  import Empty from '../parts/Empty.svelte';
  import Icon from '../parts/Icon.svelte';
  import Menu from '../parts/Menu.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import CsvFormat from '../parts/CsvFormat.svelte';
  import { save, saveCsv } from '../parts/save';
  import Tabs from '../parts/Tabs.svelte';
  import AddNote from './AddNote.svelte';
  import { foldRestores, isTimeColumn, periodOf, toCsv, toJsonl } from './entries';
  import Entry from './Entry.svelte';

  let { page }: { page: AppState } = $props();

  const TABS = [
    { name: '', text: 'All' },
    { name: 'note', text: 'Notes' },
    { name: 'pinned', text: 'Pinned' },
    { name: 'change', text: 'Changes' },
    { name: 'command', text: 'Commands' },
    { name: 'alarm', text: 'Alarms' },
  ];
  /** The search starts after this pause in typing, in ms. */
  const TYPING_MS = 200;
  /** A node accepts 200 bytes, and a character of an input field takes at most three. */
  const SEARCH_LENGTH_MAX = 66;

  const route = $derived(page.address.route);
  const about = $derived(route.subject.split(',').filter(Boolean));
  const { from: firstDay = '', to: lastDay = '' } = $derived(route);
  const period = $derived(periodOf(firstDay, lastDay));
  const isSinceVisit = $derived(route.window === 'new');

  // svelte-ignore state_referenced_locally
  let search = $state(route.filter);
  let lastVisitMs = $state<number>();
  let pages = $state(1);
  let isExporting = $state(false);
  let exportError = $state('');

  $effect(() => {
    const typed = route.filter;
    return page.timer.after(TYPING_MS, () => ([search, pages] = [typed, 1]));
  });

  const filter = $derived({
    ...(route.tab === 'pinned' ? { pinned: true } : { kinds: route.tab }),
    about,
    search,
    from: period.from,
    to: page.replayMs === undefined ? period.to : Math.min(page.replayMs, period.to ?? Infinity),
    written_after: isSinceVisit ? lastVisitMs : undefined,
  });
  const hasMenuFilter = $derived(firstDay !== '' || lastDay !== '' || isSinceVisit);
  const canExport = $derived(!isExporting && !period.error);
  const isFiltered = $derived(
    route.tab !== '' || search !== '' || about.length > 0 || firstDay !== '' || lastDay !== '',
  );
  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = watchLogbook(
    page,
    () => filter,
    () => pages,
  );

  $effect(() => {
    const shownMs = query.data?.timeMs;
    if (shownMs && page.replayMs === undefined)
      page.notes.recordVisit(shownMs, (ms) => (lastVisitMs = ms));
  });
  // Commands, comments, trips and changes arrive as audit entries.
  $effect(() => {
    if (
      page.log.batch?.entries.some(
        (entry) =>
          entry.reason || entry.action === 'interlock' || changeOf(entry, page.config.site),
      )
    )
      return page.timer.after(TYPING_MS, page.notes.refresh);
    return undefined;
  });

  /** Checks whether an entry is a command with which a program stores its own state. */
  function isRoutine({ action, content, author }: LogbookEntry): boolean {
    const tag = content?.about[0] ?? '';
    return action === 'setpoint' && isBookkeepingCommand(tag, author, page.config.site);
  }

  /** Groups the entries by the day of their time. */
  function byDay(entries: readonly LogbookEntry[]) {
    const days = new Map<string, ReturnType<typeof foldRestores>>();
    for (const item of foldRestores(entries.filter((entry) => !isRoutine(entry)))) {
      const day = formatLocalInput(Number(item[0].content?.atUnixMs ?? 0)).slice(0, 10);
      if (!days.get(day)?.push(item)) days.set(day, [item]);
    }
    return days;
  }

  /** Saves all entries that match the filters, including those that are not loaded. */
  async function exportAll(format: 'csv' | 'jsonl') {
    [isExporting, exportError] = [true, ''];
    try {
      const all = await page.notes.api.list({ ...filter, limit: PAGE_ENTRIES_MAX }, Infinity);
      if (format === 'csv')
        saveCsv('logbook.csv', toCsv(all.entries), page.operator.csvDialect, isTimeColumn);
      else save('logbook.jsonl', toJsonl(all.entries));
    } catch (error) {
      exportError = describeError(error).message;
    }
    isExporting = false;
  }
</script>

<div class="logbook">
  <div class="toolbar">
    <input
      type="search"
      aria-label="Search the logbook"
      placeholder="Search text, people and tags …"
      maxlength={SEARCH_LENGTH_MAX}
      value={route.filter}
      oninput={(event) => page.address.go({ filter: event.currentTarget.value })}
    />
    <AddNote {page} about={about.filter((path) => path.includes('/'))} primary />
  </div>
  <div class="toolbar">
    <Tabs
      label="Kind"
      options={TABS}
      chosen={route.tab}
      onchoose={(tab) => page.address.go({ tab })}
    />
    {#if about.length > 0}
      <button class="about" title="Show all" onclick={() => page.address.go({ subject: '' })}>
        About {about.join(', ')}<Icon name="close" />
      </button>
    {/if}
    <Menu label={hasMenuFilter ? 'Filtered by time' : 'Filter and export'}>
      <span class="days">
        <label>
          From <input
            type="date"
            value={firstDay}
            onchange={(event) => page.address.go({ from: event.currentTarget.value })}
          />
        </label>
        <label>
          To <input
            type="date"
            value={lastDay}
            onchange={(event) => page.address.go({ to: event.currentTarget.value })}
          />
        </label>
      </span>
      <Check
        text="Since my last visit"
        checked={isSinceVisit}
        onchange={(isOn) => page.address.go({ window: isOn ? 'new' : '' })}
      />
      <span class="export">
        <span class="quiet" role="status">{isExporting ? 'Exporting …' : ''}</span>
        <CsvFormat {page} />
        <button class="ghost" disabled={!canExport} onclick={() => exportAll('csv')}>
          <Icon name="download" />CSV
        </button>
        <button class="ghost" disabled={!canExport} onclick={() => exportAll('jsonl')}>
          <Icon name="download" />JSON lines
        </button>
      </span>
    </Menu>
  </div>
  {#if exportError}<p class="error-text" role="alert">The export failed: {exportError}</p>{/if}
  {#if period.error}<p class="error-text" role="alert">{period.error}</p>{:else}
    <QueryResult {query} subject="The logbook">
      {#snippet children({ entries, hasMore, hasAuditGap })}
        {#if hasAuditGap}
          <p class="error-text" role="status">
            This node’s audit archive has a gap, so reasons and comments may be missing. To find it,
            run <code>labkeeper audit verify</code>.
          </p>
        {/if}
        {#each byDay(entries) as [day, ofDay] (day)}
          <h2 class="caption">
            {day === formatLocalInput(page.site.ms).slice(0, 10) ? `Today, ${day}` : day}
          </h2>
          <ul class="card">
            {#each ofDay as item (`${item[0].kind} ${item[0].restore || item[0].number}`)}
              {const [entry] = $derived(item)}
              {const isNew = $derived(
                entry.writtenUnixMs > (lastVisitMs ?? Infinity) &&
                  entry.writtenBy !== page.operator.actor,
              )}
              <Entry {page} {entry} rows={entry.restore ? item : undefined} {isNew} />
            {/each}
          </ul>
        {:else}
          <div class="card">
            {#if isFiltered}<Empty icon="search" title="No entry matches" />
            {:else if isSinceVisit && lastVisitMs}<Empty
                icon="check"
                title="Nothing is new since {formatMoment(lastVisitMs, page.site.ms)}"
              />
            {:else}
              <Empty icon="logbook" title="The logbook is empty">
                Write down what the instruments cannot record, such as a refill or a new sample.
                Notes appear as marks in trends. Reasons for commands, comments on alarms, and
                changes of limits and parameters are listed here too.
              </Empty>
            {/if}
          </div>
        {/each}
        {#if hasMore}<button onclick={() => (pages += 1)}>Show older entries</button>{/if}
      {/snippet}
    </QueryResult>
  {/if}
</div>

<style>
  .logbook {
    display: flex;
    flex-direction: column;
    gap: 8px;
    width: min(100%, 1040px);
    margin: 0 auto;
  }
  [type='search'] {
    flex: 1 1 160px;
  }
  .days,
  .export,
  label {
    display: flex;
    align-items: center;
    gap: 6px;
    min-width: 0;
    color: var(--ink2);
  }
  .days,
  .export {
    flex-wrap: wrap;
  }
  h2 {
    margin-top: 6px;
  }
  ul {
    padding-block: 2px;
  }
  .about {
    white-space: normal;
    overflow-wrap: anywhere;
  }
</style>
