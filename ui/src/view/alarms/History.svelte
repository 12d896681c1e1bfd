<!-- The alarm journal, newest first, searchable by time, tag and user. -->
<script lang="ts" module>
  import type { Column } from '../../data/columns';

  type Name = 'alarm' | 'when' | 'what' | 'who' | 'text';
  const COLUMNS: readonly Column<Name>[] = [
    { name: 'alarm', title: 'Alarm', digits: 20, fullDigits: 40 },
    { name: 'when', title: 'When', digits: 11 },
    { name: 'what', title: 'Event', digits: 21 },
    { name: 'who', title: 'Who', digits: 10 },
    { name: 'text', title: 'Remark', digits: 20, hideOrder: 1 },
  ];
</script>

<script lang="ts">
  import { timeOf } from '../../data/journal';
  import { describeAlarm, priorityOf } from '../../format/alarm';
  import type { AlarmJournalEntry } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { fitNames } from '../../data/columns';
  import Filter from '../parts/Filter.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import ReplayLink from '../parts/ReplayLink.svelte';
  import Table from '../parts/Table.svelte';
  import Tabs from '../parts/Tabs.svelte';
  import { describeEntry, search, describeTransition } from './journal';
  import { LONG_WINDOWS, longWindowNamed } from '../windows';
  import { formatWhen } from './describe';

  let { page, entries }: { page: AppState; entries: readonly AlarmJournalEntry[] } = $props();

  const { filter, window, subject } = $derived(page.address.route);
  const span = $derived(longWindowNamed(window));
  const nowMs = $derived(Math.floor(page.site.ms / 10_000) * 10_000);
  const found = $derived(search(entries, nowMs - span.ms, filter, page.config.site));
  const names = $derived(
    [...new Set(found.map(({ alarm }) => alarm))].map((alarm) =>
      describeAlarm(alarm, page.config.site),
    ),
  );
  const columns = $derived(
    fitNames(
      COLUMNS,
      names.map(({ displayName, source }) => `${displayName} ${source}`),
    ),
  );
</script>

<section class="card" aria-label="History">
  <Filter {page} id="journal-filter" placeholder="chiller-1 flow   by:ann   acknowledged" wraps>
    <Tabs
      label="Time range"
      options={LONG_WINDOWS.map(({ name }) => ({ name, text: name }))}
      chosen={span.name}
      onchoose={(window) => page.address.go({ window })}
    />
    <span class="quiet" data-testid="count">
      {found.length}
      {found.length === 1 ? 'entry' : 'entries'}
    </span>
  </Filter>
  <Table
    label="Alarm journal"
    {columns}
    rows={found}
    idOf={({ number }) => String(number)}
    chosen={subject}
    onchoose={(subject) => page.address.go({ subject })}
    onopen={() => {
      const entry = found.find(({ number }) => String(number) === subject);
      if (entry) page.address.go({ filter: entry.alarm, subject: '' });
    }}
  >
    {#snippet cells(entry, visibleColumns)}
      {const description = $derived(describeAlarm(entry.alarm, page.config.site))}
      {const priority = $derived(priorityOf(entry.priority))}
      {const comment = $derived(describeEntry(entry, page.config.tagOf(entry.alarm)))}
      <span role="rowheader" class="name" title={entry.alarm}>
        {#if priority}<PriorityMark {priority} />{/if}<span class="cut">
          <b>{description.displayName}</b> <span class="quiet">{description.source}</span>
        </span>
      </span>
      <span role="gridcell">
        <ReplayLink {page} ms={timeOf(entry)} text={formatWhen(timeOf(entry), page.site.ms)} />
      </span>
      <span role="gridcell">{describeTransition(entry)}</span>
      <span role="gridcell" class="cut" title={entry.actor}>{entry.actor}</span>
      {#if visibleColumns.has('text')}<span role="gridcell" class="cut" data-prose title={comment}>
          {comment}
        </span>{/if}
    {/snippet}
    {#snippet none()}No entry in this span matches.{/snippet}
  </Table>
</section>

<style>
  section {
    --name-indent: 33px;
    flex: 1;
    display: flex;
    flex-direction: column;
    min-height: 260px;
    padding: 0;
  }
  .name {
    display: flex;
    align-items: center;
    gap: 7px;
  }
  .cut {
    overflow: hidden;
    text-overflow: ellipsis;
  }
</style>
