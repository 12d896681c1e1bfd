<!-- Saves the plot as an image, or its data as CSV. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import type { Span } from '../../data/series';
  import { isTitleOf } from '../../format/csv-dialect';
  import { currentZone } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import CsvFormat from '../parts/CsvFormat.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import { save, saveCsv } from '../parts/save';
  import { fileNameOf, renderImage } from './export';
  import FormDialog from './FormDialog.svelte';
  import { windowOfLength } from './period';
  import { curvesOf, type Lane } from './value-axis';

  interface Props {
    page: AppState;
    lanes: readonly Lane[];
    span: Span;
    /** The element that contains the canvases of the lanes. */
    plot: HTMLElement;
    /** Whether it is an X–Y plot, whose canvases have their own legends. */
    isXy: boolean;
    onclose: () => void;
  }
  let { page, lanes, span, plot, isXy, onclose }: Props = $props();

  const INTERVALS_MS = [0.1, 1, 10, 60, 600, 3_600, 86_400].map((seconds) => seconds * 1_000);
  /** The node's limit for a table with a column per tag. */
  const CELLS_MAX = 2_000_000;
  /** The suggested interval gives at most this many rows, which any spreadsheet can plot. */
  const SUGGESTED_ROWS_MAX = 10_000;
  /**
   * Maximum rows per tag with a row per sample: enough for a day at 1 Hz. Beyond that, each row
   * aggregates an interval.
   */
  const SAMPLE_ROWS_MAX = 100_000;

  const tags = $derived(lanes.flatMap(curvesOf).map(({ trace }) => trace.tag));
  const rowsAt = (everyMs: number) => Math.round((span.to - span.from) / everyMs);
  const intervals = $derived(
    INTERVALS_MS.filter((ms) => rowsAt(ms) >= 2 && rowsAt(ms) * tags.length < CELLS_MAX),
  );
  /** 0 for a row per sample. */
  let everyMs = $state(
    untrack(
      () =>
        intervals.find((ms) => ms >= 1_000 && rowsAt(ms) <= SUGGESTED_ROWS_MAX) ??
        intervals[0] ??
        0,
    ),
  );

  /** A row of a sample begins with its tag. The other table has a tag in each title. */
  function isNumber(title: string, [first]: readonly string[]): boolean {
    const tag = tags.find((each) => (everyMs > 0 ? isTitleOf(title, each) : first === each));
    return !page.config.tagOf(tag ?? '')?.type.startsWith('string');
  }

  async function saveData() {
    const name = `${fileNameOf(tags, span)}.csv`;
    const rows = everyMs > 0 ? { every: everyMs } : { points: SAMPLE_ROWS_MAX };
    saveCsv(name, await page.client.getCsv(tags, span, rows), page.operator.csvDialect, isNumber);
  }
  const savePng = async () =>
    save(
      `${fileNameOf(tags, span)}.png`,
      await renderImage(isXy ? [] : lanes, [...plot.querySelectorAll('canvas')], span),
    );
</script>

<FormDialog title="Export" {onclose}>
  {#if !page.access.isRemote}
    <label class="form-field">
      Rows of the CSV file
      <select bind:value={everyMs}>
        {#each intervals as ms (ms)}<option value={ms}>
            Every {windowOfLength(ms).name}, with a column per tag
          </option>{/each}
        <option value={0}>One for each sample, with its quality</option>
      </select>
    </label>
    <div><CsvFormat {page} /></div>
    <p class="quiet small">
      {everyMs > 0
        ? `${rowsAt(everyMs)} rows. A cell has the tag's latest value, and is empty in a gap.`
        : ''} Times in the file are {page.operator.csvDialect === 'plain'
        ? 'UTC'
        : `in ${currentZone()}`}.
    </p>
  {/if}
  <div class="toolbar">
    {#if !page.access.isRemote}
      <OperationButton
        {page}
        call="QueryHistory"
        name="csv"
        send={saveData}
        needsLeader={false}
        noRetry
        primary
      >
        Save CSV
      </OperationButton>
    {/if}
    <button type="button" onclick={savePng}>Save PNG</button>
  </div>
</FormDialog>
