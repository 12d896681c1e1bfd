<!--
  A virtualized table of any length. Arrow keys select a row, and Enter opens it. Columns that do
  not fit are hidden.
-->
<script lang="ts" generics="Row, Name extends string">
  import { type Snippet, untrack } from 'svelte';
  import { type Column, layOut } from '../../data/columns';
  import { rowsInView, scrollToRow } from '../../data/window';
  import { actionOf, ROWS } from '../keys';
  import { phone } from './phone';

  interface Props {
    label: string;
    /** The first is the row's name: its cell has the role `rowheader`, the others `gridcell`. */
    columns: readonly Column<Name>[];
    rows: readonly Row[];
    /** Returns a row's stable key. */
    idOf: (row: Row) => string;
    /** The selected row's key, or an empty string. */
    chosen: string;
    /** Called with an empty string to clear the selection. */
    onchoose: (id: string) => void;
    onopen: () => void;
    /** Whether one click opens a row. Otherwise it selects the row, and a double click opens it. */
    opensOnClick?: boolean;
    /** The cells of a row, for the columns that are shown. */
    cells: Snippet<[Row, ReadonlySet<Name>]>;
    /** Shown if there are no rows. */
    none: Snippet;
    /** Makes the table as high as its rows, up to this many. By default it fills its container. */
    rowsMax?: number;
    /** How many of the first rows stay in view while the others scroll. */
    pinned?: number;
    /**
     * The sort column, prefixed with a minus for descending order. Clicking a heading calls
     * `onsort`.
     */
    sort?: string;
    onsort?: (sort: string) => void;
    /** The keys of the ticked rows. Ctrl+click toggles a row. */
    ticked?: readonly string[];
    ontick?: (id: string) => void;
  }
  let {
    label,
    columns,
    rows,
    idOf,
    chosen,
    onchoose,
    onopen,
    opensOnClick = false,
    cells,
    none,
    rowsMax,
    pinned = 0,
    sort,
    onsort,
    ticked = [],
    ontick,
  }: Props = $props();

  /**
   * Row heights in pixels. A normal row is large enough to touch at 200 % zoom, and the others
   * without zoom.
   */
  const ROW_HEIGHT = 28;
  const TOUCH_HEIGHT = 44;
  const STACKED_HEIGHT = 52;
  const HEADER_HEIGHT = 28;
  /** Width of a digit before it is measured, in pixels. */
  const DEFAULT_DIGIT_WIDTH = 9;

  const idPrefix = $props.id();
  let grid = $state<HTMLElement>();
  let scrollTop = $state(0);
  let height = $state(600);
  let width = $state(0);
  let tenDigitsWidth = $state(0);

  const layout = $derived(layOut(columns, width, tenDigitsWidth / 10 || DEFAULT_DIGIT_WIDTH));
  const names = $derived(new Set(layout.shown.map(({ name }) => name)));
  const rowHeight = $derived(
    layout.isStacked ? STACKED_HEIGHT : phone.current ? TOUCH_HEIGHT : ROW_HEIGHT,
  );
  /** Pinned rows take at most half of the height. Any others scroll. */
  const stickyRows = $derived(Math.min(pinned, Math.floor(height / 2 / rowHeight)));
  const headerHeight = $derived((layout.isStacked ? 0 : HEADER_HEIGHT) + stickyRows * rowHeight);
  const view = $derived(
    rowsInView(scrollTop, height - headerHeight, rowHeight, rows.length - stickyRows),
  );
  const pinnedRows = $derived(rows.slice(0, stickyRows));
  const visible = $derived(rows.slice(stickyRows + view.from, stickyRows + view.to));
  const isChosenRendered = $derived(
    [...pinnedRows, ...visible].some((row) => idOf(row) === chosen),
  );

  export function focus(): void {
    grid?.focus();
  }

  /** Scrolls as little as possible to show the selected row. */
  function reveal(): void {
    const at = rows.findIndex((row) => idOf(row) === chosen);
    if (grid && at >= stickyRows)
      grid.scrollTop = scrollToRow(
        at - stickyRows,
        grid.scrollTop,
        height - headerHeight,
        rowHeight,
      );
  }

  function moveTo(at: number): void {
    const row = rows[Math.max(0, Math.min(rows.length - 1, at))];
    if (row !== undefined) onchoose(idOf(row));
  }

  function onRowClick(event: MouseEvent, id: string): void {
    if (ontick && (event.ctrlKey || event.metaKey)) return ontick(id);

    onchoose(id);
    // A link opens its target by itself, perhaps in another tab.
    const isOnLink = event.target instanceof Element && event.target.closest('a') !== null;
    if (opensOnClick && !isOnLink) onopen();
  }

  const hasRows = $derived(rows.length > 0);
  // After a change of order, scroll to the top, unless a row is selected.
  $effect(() => {
    if (sort && grid) grid.scrollTop = 0;
  });
  // Reveal the selected row when the selection or the height changes. Do not reveal it when rows
  // are added or removed, because the user may have scrolled away.
  $effect(() => {
    void [chosen, hasRows, height, rowHeight, sort, stickyRows];
    untrack(reveal);
  });

  function onKey(event: KeyboardEvent): void {
    const action = event.target === grid ? actionOf(event, ROWS) : undefined;
    if (!action) return;
    const at = rows.findIndex((row) => idOf(row) === chosen);
    const rowsPerScreen = Math.max(1, Math.floor((height - headerHeight) / rowHeight) - 1);
    event.preventDefault();
    if (action === 'leave') onchoose('');
    else if (action !== 'open')
      moveTo(
        {
          next: at + 1,
          previous: at - 1,
          below: at + rowsPerScreen,
          above: at - rowsPerScreen,
          first: 0,
          last: rows.length,
        }[action],
      );
    else if (at >= 0) onopen();
  }
</script>

<!-- Renders rows from index `first`, in a group that starts at index `top`. -->
{#snippet rowGroup(group: readonly Row[], first: number, top: number)}
  {#each group as row, i (idOf(row))}
    {const id = $derived(idOf(row))}
    <!-- svelte-ignore a11y_click_events_have_key_events, a11y_interactive_supports_focus (the grid has the focus and takes the keys) -->
    <div
      class={['row', { chosen: id === chosen, ticked: ticked.includes(id) }]}
      id="{idPrefix}-{id}"
      role="row"
      aria-rowindex={first + i + 2}
      aria-selected={ticked.length > 0 ? ticked.includes(id) : id === chosen}
      data-row={id}
      style:top="{(first + i - top) * rowHeight}px"
      onclick={(event) => onRowClick(event, id)}
      ondblclick={onopen}
      style:cursor={opensOnClick ? 'pointer' : undefined}
    >
      {@render cells(row, names)}
    </div>
  {/each}
{/snippet}

<div
  class={['grid', { stacked: layout.isStacked }]}
  role="grid"
  tabindex="0"
  aria-label={label}
  aria-rowcount={rows.length + 1}
  aria-colcount={layout.shown.length}
  aria-activedescendant={isChosenRendered ? `${idPrefix}-${chosen}` : undefined}
  aria-multiselectable={ontick && true}
  bind:this={grid}
  bind:clientHeight={height}
  bind:clientWidth={width}
  onscroll={() => (scrollTop = grid?.scrollTop ?? 0)}
  onkeydown={onKey}
  style:min-height={rowsMax && `${headerHeight + Math.min(rowsMax, rows.length) * rowHeight + 2}px`}
  style:--tracks={layout.tracks}
  style:--row-height="{rowHeight}px"
>
  <span class="digits" aria-hidden="true" bind:clientWidth={tenDigitsWidth}>0000000000</span>
  <div role="rowgroup" class={['head', { 'sr-only': layout.isStacked }]}>
    <div role="row" aria-rowindex="1">
      {#each layout.shown as { name, title, isNumeric } (name)}
        <span
          role="columnheader"
          class={{ figure: isNumeric }}
          aria-sort={sort === name ? 'ascending' : sort === `-${name}` ? 'descending' : undefined}
        >
          {#if onsort && !layout.isStacked}<button
              tabindex="-1"
              onclick={() => (onsort(sort === name ? `-${name}` : name), focus())}
            >
              {title}
            </button>{:else}{title}{/if}
        </span>
      {/each}
    </div>
  </div>
  {#if rows.length === 0}
    <div class="none">{@render none()}</div>
  {:else}
    {#if stickyRows > 0}
      <div
        role="rowgroup"
        class="held"
        style:top="{headerHeight - stickyRows * rowHeight}px"
        style:height="{stickyRows * rowHeight}px"
      >
        {@render rowGroup(pinnedRows, 0, 0)}
      </div>
    {/if}
    <div role="rowgroup" class="body" style:height="{(rows.length - stickyRows) * rowHeight}px">
      {@render rowGroup(visible, stickyRows + view.from, stickyRows)}
    </div>
  {/if}
</div>

<style>
  .grid {
    flex: 1;
    min-height: 120px;
    overflow-y: auto;
    overflow-x: hidden;
    contain: strict;
    position: relative;
  }
  .grid:focus-visible {
    outline-offset: -3px;
  }
  /*
   * The widths of letters are given in digits of at least 0.69 em. A font with narrower digits need
   * not have narrower letters.
   */
  .digits {
    min-width: 6.9em;
    position: absolute;
    visibility: hidden;
    font-weight: 700;
  }
  .head {
    position: sticky;
    top: 0;
    z-index: 1;
    background: var(--panel);
    border-bottom: 1px solid var(--line);
  }
  .head.sr-only {
    position: absolute;
  }
  .head > div,
  .row {
    display: grid;
    grid-template-columns: var(--tracks);
    align-items: center;
  }
  .head > div {
    height: 27px;
  }
  .head span {
    padding: 0 6px;
    font-size: 12px;
    color: var(--ink2);
    white-space: nowrap;
  }
  /* Align the heading with names that are indented by a marker. */
  .head span:first-child {
    padding-left: var(--name-indent, 6px);
  }
  .head .figure {
    text-align: right;
  }
  .head button {
    position: relative;
    min-width: 24px;
    min-height: 26px;
    padding: 0;
    color: inherit;
    border: 0;
    background: none;
  }
  /* The arrow sits between the columns and takes no space. */
  [aria-sort] button::after {
    content: '↑' / '';
    position: absolute;
    left: 100%;
  }
  .figure[aria-sort] button::after {
    left: -1em;
  }
  [aria-sort='descending'] button::after {
    content: '↓' / '';
  }
  .held {
    position: sticky;
    z-index: 1;
    background: var(--panel);
    box-shadow: 0 1px 0 var(--ink2);
  }
  .body {
    position: relative;
  }
  .row {
    position: absolute;
    left: 0;
    right: 0;
    height: var(--row-height);
    border-bottom: 1px solid var(--track);
    contain: layout style paint;
    cursor: default;
  }
  .row:hover {
    background: var(--bg);
  }
  .chosen,
  .chosen:hover {
    background: var(--bg);
    box-shadow: inset 3px 0 0 var(--ink);
  }
  .ticked {
    background: var(--bg);
    outline: 1px dashed var(--ink);
    outline-offset: -2px;
  }
  .row :global(> *) {
    padding: 0 6px;
    white-space: nowrap;
  }
  .stacked .row :global(> [role='rowheader']) {
    grid-column: 1 / -1;
  }
  .stacked .row :global(> :nth-child(2)) {
    padding-left: var(--name-indent, 6px);
  }
  .none {
    padding: 24px 14px;
  }
</style>
