<!-- A filtered list of configured items, of any length. Each row opens the item's form. -->
<script lang="ts" module>
  export interface Row {
    /** The subject of the item's form. */
    id: string;
    /** The texts of the columns. */
    cells: readonly string[];
  }
</script>

<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Column } from '../../data/columns';
  import type { AppState } from '../../state/page.svelte';
  import Filter from '../parts/Filter.svelte';
  import Link from '../parts/Link.svelte';
  import Table from '../parts/Table.svelte';

  interface Props {
    page: AppState;
    label: string;
    form: string;
    /** The titles of the columns. The later ones are hidden first. */
    titles: readonly string[];
    rows: readonly Row[];
    example: string;
    /** The buttons that add an item. */
    children: Snippet;
  }
  let { page, label, form, titles, rows, example, children }: Props = $props();

  /**
   * The width of a letter relative to a digit, and the widest column in digits. A longer text is
   * cut.
   */
  const LETTER_WIDTH = 0.85;
  const DIGITS_MAX = 44;
  /** The later columns ask for less, so that long texts hide none of them in a usual window. */
  const LATER_DIGITS_MAX = 24;

  let chosen = $state('');
  const words = $derived(page.address.route.filter.toLowerCase().split(/\s+/));
  const shown = $derived(
    rows.filter(({ id, cells }) =>
      words.every((word) => `${id} ${cells.join(' ')}`.toLowerCase().includes(word)),
    ),
  );
  const columns = $derived(
    titles.map((title, index): Column => {
      const longest = rows.reduce(
        (max, { cells }) => Math.max(max, cells[index]?.length ?? 0),
        title.length,
      );
      const digits = Math.min(DIGITS_MAX, longest * LETTER_WIDTH);
      if (index === 0) return { name: title, title, digits: 14, fullDigits: digits };
      return {
        name: title,
        title,
        digits: Math.min(digits, LATER_DIGITS_MAX),
        ...(index > 1 && { hideOrder: titles.length - index }),
      };
    }),
  );
</script>

<section class="card" aria-label={label}>
  <Filter {page} id="configured-filter" placeholder={example} wraps>
    <span class="quiet">
      {shown.length === rows.length ? rows.length : `${shown.length} of ${rows.length}`}
      {label.toLowerCase()}
    </span>
    {@render children()}
  </Filter>
  <Table
    {label}
    {columns}
    rows={shown}
    idOf={({ id }) => id}
    {chosen}
    onchoose={(id) => (chosen = id)}
    opensOnClick
    onopen={() => page.address.go({ tab: form, subject: chosen, filter: '' })}
  >
    {#snippet cells({ id, cells: [name, ...others] }, visible)}
      <span role="rowheader">
        <Link {page} to={{ tab: form, subject: id, filter: '' }} tabindex={-1}><b>{name}</b></Link>
      </span>
      {#each others as text, index (index)}
        {#if visible.has(titles[index + 1] ?? '')}<span
            role="gridcell"
            class={{ quiet: index > 0 }}
            title={text}
            data-prose
          >
            {text}
          </span>{/if}
      {/each}
    {/snippet}
    {#snippet none()}<p class="quiet">
        {rows.length > 0
          ? 'Nothing matches the filter.'
          : `The site has no ${label.toLowerCase()}.`}
      </p>{/snippet}
  </Table>
</section>

<style>
  section {
    flex: 1;
    display: flex;
    flex-direction: column;
    min-height: 240px;
    padding: 0;
  }
  [role='rowheader'],
  [role='gridcell'] {
    max-width: calc(100vw - 32px);
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  [role='rowheader'] :global(a) {
    text-decoration: none;
  }
</style>
