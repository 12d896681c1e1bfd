<!-- A device's readings, each on its scale. The selected one's history is plotted above. -->
<script lang="ts">
  import type { Column } from '../../data/columns';
  import { formatUnit } from '../../format/number';
  import { describeTag } from '../../format/alarm';
  import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Table from '../parts/Table.svelte';
  import { columnsOf } from '../tags/columns';
  import { describeNormalRange } from './devices';
  import ReadingCells from './ReadingCells.svelte';

  interface Props {
    page: AppState;
    readings: readonly TagReading[];
    /** Path of the selected tag, or an empty string. */
    chosen: string;
    onopen: () => void;
    /** Called when the selection is cleared, to return to the device list. */
    onclose: () => void;
  }
  let { page, readings, chosen, onopen, onclose }: Props = $props();

  type Name = 'name' | 'scale' | 'value' | 'unit' | 'normal';

  /** Width of a letter relative to a bold digit, which is the unit of column widths. */
  const LETTER = 0.85;
  /** Width of the alarm marker before a name. */
  const MARK_DIGITS = 3;
  /** More rows than this scroll, so that the content below stays visible. */
  const ROWS_MAX = 12;

  let table = $state<Table<TagReading, Name>>();

  export function focus(): void {
    table?.focus();
  }

  const longest = (of: (reading: TagReading) => number) =>
    readings.reduce((max, reading) => Math.max(max, of(reading)), 0);
  const nameOf = (tag: string) => describeTag(tag, page.config.site).displayName;
  const normalOf = (tag: string) => describeNormalRange(page.config.scaleOf(tag));
  const columns = $derived<Column<Name>[]>([
    {
      name: 'name',
      title: 'Reading',
      digits: 12,
      fullDigits: MARK_DIGITS + longest(({ tag }) => nameOf(tag).length) * LETTER,
      isNeverCut: true,
      prefersOneLine: true,
    },
    { name: 'scale', title: 'Scale', digits: 22, hideOrder: 1 },
    {
      name: 'value',
      title: 'Value',
      digits: columnsOf(readings).find(({ name }) => name === 'value')?.digits ?? 0,
      isNumeric: true,
    },
    {
      name: 'unit',
      title: 'Unit',
      digits:
        Math.max(
          4,
          longest(({ unit }) => formatUnit(unit).length),
        ) * LETTER,
    },
    {
      name: 'normal',
      title: 'Normal',
      digits:
        Math.max(
          6,
          longest(({ tag }) => normalOf(tag).length),
        ) * LETTER,
      hideOrder: 2,
    },
  ]);

  const idOf = ({ tag }: TagReading) => tag;
  const choose = (subject: string) => (subject ? page.address.go({ subject }) : onclose());
</script>

<div class="rows">
  <Table
    label="Readings"
    {columns}
    rows={readings}
    rowsMax={ROWS_MAX}
    {idOf}
    {chosen}
    onchoose={choose}
    {onopen}
    bind:this={table}
  >
    {#snippet cells({ tag }, visibleColumns)}
      <ReadingCells
        {page}
        {tag}
        name={nameOf(tag)}
        normal={visibleColumns.has('normal') ? normalOf(tag) : undefined}
        scaled={visibleColumns.has('scale')}
      />
    {/snippet}
    {#snippet none()}None.{/snippet}
  </Table>
</div>

<style>
  .rows {
    --name-indent: 33px;
    display: flex;
    flex-direction: column;
    margin: 0 -12px;
  }
</style>
