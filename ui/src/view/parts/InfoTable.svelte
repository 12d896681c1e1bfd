<!--
  A short read-only table. On a phone, each row is a card: the first cell is its heading, and the
  others are labelled by `data-head`.
-->
<script lang="ts" generics="Row">
  import type { Snippet } from 'svelte';

  interface Props {
    label: string;
    heads: readonly string[];
    rows: readonly Row[];
    /** Returns a row's stable key. */
    idOf: (row: Row) => string;
    /** The row's cells: a `th`, then a `td` for each of the other heads. */
    cells: Snippet<[Row]>;
  }
  let { label, heads, rows, idOf, cells }: Props = $props();
</script>

<table aria-label={label}>
  <thead>
    <tr>
      {#each heads as head (head)}<th scope="col">{head}</th>{/each}
    </tr>
  </thead>
  <tbody>
    {#each rows as row (idOf(row))}<tr>{@render cells(row)}</tr>{/each}
  </tbody>
</table>

<style>
  table {
    width: 100%;
    border-collapse: collapse;
  }
  table :global(:is(th, td)) {
    padding: 5px 16px 5px 0;
    border-bottom: 1px solid var(--line);
    text-align: left;
    vertical-align: top;
  }
  tbody :global(th) {
    font-weight: 400;
  }
  thead th {
    padding-top: 0;
    padding-bottom: 2px;
    font-weight: 400;
    font-size: 12px;
    color: var(--ink2);
  }
  @media (max-width: 699px) {
    thead {
      display: none;
    }
    tbody,
    tr,
    tbody :global(:is(th, td)) {
      display: block;
    }
    tr {
      padding: 6px 0;
      border-bottom: 1px solid var(--line);
    }
    tbody :global(:is(th, td)) {
      padding: 1px 0;
      border: 0;
    }
    tbody :global(th) {
      font-weight: 700;
    }
    tbody :global(td) {
      display: flex;
      gap: 8px;
    }
    tbody :global(td::before) {
      content: attr(data-head);
      flex: none;
      width: 7.5em;
      color: var(--ink2);
    }
    tbody :global(td:empty) {
      display: none;
    }
  }
</style>
