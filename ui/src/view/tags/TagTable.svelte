<!-- The live table of all tags, filtered and sorted, with the pinned tags on top. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { isHiddenFromSearch } from '../../data/bookkeeping';
  import { parseFilter } from '../../data/filter';
  import { bestFirst, namesOfTag } from '../../data/search';
  import { toggled } from '../../data/toggled';
  import { titleOf } from '../../format/alarm';
  import type { AppState } from '../../state/page.svelte';
  import { actionOf, isTyping, TAGS } from '../keys';
  import Check from '../parts/Check.svelte';
  import Filter from '../parts/Filter.svelte';
  import Table from '../parts/Table.svelte';
  import Arrange from './Arrange.svelte';
  import { columnsOf, isOptional, type TagColumn } from './columns';
  import { orderOf } from './order';
  import { trustNow } from './reading';
  import TagCells from './TagCells.svelte';

  let { page, onopen }: { page: AppState; onopen: () => void } = $props();

  let table = $state<Table<number, TagColumn>>();
  let ticked = $state.raw<readonly string[]>([]);
  let showsColumnMenu = $state(false);
  let showsBookkeeping = $state(false);
  /** Counts the requests to sort again. */
  let sortRequests = $state(0);

  const text = $derived(page.address.route.filter);
  const chosen = $derived(page.address.route.subject);
  const filter = $derived(parseFilter(text));
  const readings = $derived(page.tags.snapshots >= 0 ? page.tags.store.readings : []);
  const tagOf = (id: number) => readings[id]?.tag ?? '';
  const allColumns = $derived(
    columnsOf(readings).filter(({ name }) => name !== 'fence' || page.operator.hasInternals),
  );
  const columns = $derived(
    allColumns.filter(
      (column) => !(isOptional(column) && page.operator.hidden.includes(column.name)),
    ),
  );
  const sort = $derived(page.address.route.sort || 'tag');
  const names = $derived(readings.map(({ tag }) => tag).join());
  // Sort only on request. A row that moved with its value would slip away from under the pointer.
  const sorted = $derived.by(() => {
    void [names, sort, sortRequests];
    return untrack(() => orderOf(page.tags.store, sort, page.site.ms));
  });
  const groups = $derived(
    new Map(
      Object.entries(page.config.site?.groups ?? {}).map(([name, { devices }]) => [
        name.toLowerCase(),
        new Set(devices),
      ]),
    ),
  );
  const matching = $derived.by(() => {
    const now = filter.followsValues ? page.site.ms : 0;
    return sorted.filter((id) => {
      const reading = readings[id];
      return (
        reading !== undefined &&
        filter.test(reading, {
          trust: () => trustNow(page.tags.store, id, now).trust,
          alarm: () => page.alarms.byTag.get(reading.tag),
          device: () =>
            page.config.site?.devices[reading.tag.split('/')[1] ?? '']?.description ?? '',
          isInGroup: (group) => groups.get(group)?.has(reading.tag.split('/')[1] ?? '') === true,
        })
      );
    });
  });
  /** A program's bookkeeping is listed on request, or while it is selected or has an alarm. */
  const isHidden = (tag: string) =>
    isHiddenFromSearch(tag, text, page.config.site) &&
    tag !== chosen &&
    !page.alarms.byTag.has(tag);
  const withoutBookkeeping = $derived(matching.filter((id) => !isHidden(tagOf(id))));
  const bookkeepingCount = $derived(matching.length - withoutBookkeeping.length);
  const ids = $derived(showsBookkeeping ? matching : withoutBookkeeping);
  const pinned = $derived(
    names ? page.operator.pinned.flatMap((tag) => page.tags.store.idOf(tag) ?? []) : [],
  );
  const rows = $derived(pinned.length > 0 ? [...new Set([...pinned, ...ids])] : ids);
  /** The tags that Pin and "Open in Trends" act on. */
  const targets = $derived(ticked.length > 0 || !chosen ? ticked : [chosen]);
  const isPinned = $derived(
    targets.length > 0 && targets.every((tag) => page.operator.pinned.includes(tag)),
  );

  const setFilter = (filter: string) => page.address.go({ filter });
  const tick = (tag: string) => (ticked = toggled(ticked, [tag]));
  const draw = () => page.address.go(page.trends.with(...targets));

  function choose(subject: string): void {
    if (!subject) ticked = [];
    page.address.go({ subject });
  }

  function pin(): void {
    page.operator.toggle('pinned', targets);
    ticked = [];
  }

  function onKey(event: KeyboardEvent): void {
    const action = targets.length === 0 || isTyping(event) ? undefined : actionOf(event, TAGS);
    // Outside the grid, Space activates the focused element.
    if (action === 'tick' && chosen && (event.target as Element).role === 'grid') tick(chosen);
    else if (action === 'trend' && page.operator.hasKeys) draw();
    else if (action === 'pin' && page.operator.hasKeys) pin();
    else return;
    event.preventDefault();
  }

  export function focus(): void {
    table?.focus();
  }

  function onFilterKey(event: KeyboardEvent): void {
    if (event.key === 'Escape' && text) setFilter('');
    else if (event.key === 'Escape') focus();
    else if (event.key === 'Enter' || event.key === 'ArrowDown') {
      const tags = ids.map(tagOf);
      const [best] = bestFirst(tags, text, (tag) =>
        namesOfTag(tag, titleOf(tag, page.config.site)),
      );
      // Without a search, the keys only return to the selected row.
      if (best !== undefined && (text !== '' || !tags.includes(chosen))) choose(best);
      focus();
    } else return;
    event.preventDefault();
  }
</script>

<svelte:window onkeydown={onKey} />

<section class="card" aria-label="Tags">
  <Filter
    {page}
    id="filter"
    placeholder="cryo temp   */gauge_*   quality:bad   alarm:unack"
    onkeydown={onFilterKey}
    wraps
  >
    <span class="quiet" data-testid="count">
      {ids.length === sorted.length || text === ''
        ? `${ids.length} tags`
        : `${ids.length} of ${sorted.length} tags`}{page.tags.loaded ? '' : ' so far'}
    </span>
    {#if bookkeepingCount > 0}
      <Check
        text="Programs’ bookkeeping"
        checked={showsBookkeeping}
        onchange={(isOn) => (showsBookkeeping = isOn)}
      />
    {/if}
    <span class="buttons">
      {#if !sort.endsWith('tag')}<button
          title="Rows keep their places while values change"
          onclick={() => (sortRequests += 1)}
        >
          Sort again
        </button>{/if}
      <button class="bulk" disabled={targets.length === 0} onclick={pin}>
        {isPinned ? 'Unpin' : 'Pin'}
        {ticked.length || ''}
      </button>
      <button
        class="bulk"
        disabled={targets.length === 0}
        title="Ctrl+click or Space ticks several"
        onclick={draw}
      >
        Open in Trends {ticked.length || ''}
      </button>
      <button aria-expanded={showsColumnMenu} onclick={() => (showsColumnMenu = !showsColumnMenu)}>
        Columns
      </button>
    </span>
  </Filter>
  {#if showsColumnMenu}<Arrange {page} columns={allColumns} />{/if}
  <Table
    label="Live values"
    {columns}
    {rows}
    pinned={pinned.length}
    {sort}
    onsort={(sort) => page.address.go({ sort })}
    {ticked}
    ontick={tick}
    idOf={tagOf}
    {chosen}
    onchoose={choose}
    {onopen}
    bind:this={table}
  >
    {#snippet cells(id, visibleColumns)}<TagCells {page} {id} {visibleColumns} />{/snippet}
    {#snippet none()}No tag matches this filter. <button onclick={() => setFilter('')}>
        Clear the filter
      </button>{/snippet}
  </Table>
</section>

<style>
  section {
    --name-indent: 33px;
    display: flex;
    flex-direction: column;
    min-height: 0;
    padding: 0;
  }
  .buttons {
    display: flex;
    gap: 6px;
    margin-left: auto;
  }
  /* On a phone, tapping a tag replaces the table with its panel. */
  @media (max-width: 699px) {
    section :global(input#filter) {
      flex-basis: 80px;
    }
    .bulk:disabled {
      display: none;
    }
  }
</style>
