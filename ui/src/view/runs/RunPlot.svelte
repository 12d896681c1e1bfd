<!--
  Plots one column of some runs against another, and follows the runs that have not ended. The first
  run gives the columns.
-->
<script lang="ts">
  import { untrack } from 'svelte';
  import { runsApi } from '../../api/runs';
  import { AXES_ROWS, defaultAxes, isPlottable } from '../../data/run-curve';
  import { formatInteger, formatUnit } from '../../format/number';
  import type { RunColumn } from '../../gen/labkeeper/v1/run_data_pb.js';
  import type { RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import { RunRows } from '../../state/run-rows';
  import Check from '../parts/Check.svelte';
  import Empty from '../parts/Empty.svelte';
  import NumberField from '../parts/NumberField.svelte';
  import XyPlot from '../parts/XyPlot.svelte';
  import { hasEnded, REFRESH_MS, titleOfRun } from './runs';

  let { page, runs }: { page: AppState; runs: readonly RunRecord[] } = $props();

  /** The names of the chosen columns. An empty `x` is the row number or the index. */
  const chosen = $state<{ x?: string; y?: string; row?: number | undefined; isLog: boolean }>({
    isLog: false,
  });

  const api = $derived(runsApi(page.client));
  // These texts change less often than the records, so a refresh of the records keeps the queries.
  const ids = $derived(runs.map(({ id }) => id).join());
  const firstId = $derived(runs[0]?.id ?? 0n);
  const isOver = $derived(runs.slice(0, 1).every(hasEnded));

  const layout = $derived.by(() => {
    const id = firstId;
    return new Query(
      () => api.rows(id, { limit: `${AXES_ROWS}`, without_arrays: 'true' }),
      page.timer,
      REFRESH_MS,
    );
  });
  const isLayoutFinal = $derived(layout.data?.ended === true);
  $effect(() => (isLayoutFinal ? undefined : layout.start()));

  const columns = $derived(layout.data?.columns.filter(isPlottable) ?? []);
  const measured = $derived(columns.filter(({ element }) => element !== 'time'));
  const suggested = $derived(defaultAxes(columns));
  const y = $derived(measured.find(({ name }) => name === chosen.y) ?? suggested.y);
  const xChoices = $derived(columns.filter((column) => column.array === y?.array && column !== y));
  const x = $derived.by(() => {
    if (chosen.x === '') return undefined;
    const swept = xChoices.find((column) => column === suggested.x);
    return (
      xChoices.find(({ name }) => name === chosen.x) ??
      swept ??
      xChoices.find(({ element }) => element === 'time')
    );
  });

  const axesKey = $derived(
    JSON.stringify([x?.name, x?.unit, y?.name, y?.unit, y?.array && chosen.row]),
  );
  const curves = $derived.by(() => {
    void [axesKey, ids];
    return untrack(() => {
      const row = chosen.row === undefined ? undefined : Math.floor(chosen.row) - 1;
      const feeds = y ? runs.map(({ id }) => new RunRows(api, id, { x, y }, row)) : [];
      // A failed request must not start the next round while the others are still running.
      const fetchAll = async () => {
        const pages = feeds.map((feed) => feed.fetch());
        await Promise.allSettled(pages);
        return Promise.all(pages);
      };
      return new Query(fetchAll, page.timer, REFRESH_MS);
    });
  });
  const isFinal = $derived(curves.data?.every((curve) => curve.isFinal) === true);
  $effect(() => (isFinal ? undefined : curves.start()));

  const counter = $derived(y?.array ? 'index' : 'row');
  function titleOf(column: RunColumn | undefined): string {
    if (!column) return counter;
    if (column.element === 'time') return `${column.name} since the first row (s)`;
    return column.unit ? `${column.name} (${formatUnit(column.unit)})` : column.name;
  }

  const drawn = $derived(
    (curves.data ?? []).map((curve, index) => ({
      ...curve,
      isLine: true,
      name: runs[index] ? titleOfRun(runs[index]) : '',
      mark: runs[index]?.id.toString(),
    })),
  );
  const rowsLeft = $derived(drawn.reduce((sum, curve) => sum + curve.rowsLeft, 0));
  const error = $derived(layout.error || curves.error);
</script>

{#if y}
  <div class="toolbar">
    <select
      aria-label="Vertical axis"
      value={y.name}
      onchange={(event) => (chosen.y = event.currentTarget.value)}
    >
      {#each measured as { name } (name)}<option value={name}>{name}</option>{/each}
    </select>
    <span class="quiet">against</span>
    <select
      aria-label="Horizontal axis"
      value={x?.name ?? ''}
      onchange={(event) => (chosen.x = event.currentTarget.value)}
    >
      {#each xChoices as { name } (name)}<option value={name}>{name}</option>{/each}
      <option value="">{counter}</option>
    </select>
    <Check text="Log" checked={chosen.isLog} onchange={(checked) => (chosen.isLog = checked)} />
    {#if runs.length === 1}<span class="quiet small push" data-testid="rows">
        {formatInteger(layout.data?.rowCount ?? 0)} rows
      </span>{/if}
  </div>
  {#if y.array}
    <div class="row">
      <NumberField
        label="Row"
        placeholder="latest"
        value={chosen.row}
        min={1}
        max={Number(layout.data?.rowCount)}
        onchange={(row) => (chosen.row = row)}
      />
    </div>
  {/if}
  <div class="plot">
    <XyPlot
      x={{ title: titleOf(x) }}
      y={{ title: titleOf(y), isLog: chosen.isLog }}
      curves={drawn}
    />
  </div>
  {#if rowsLeft > 0}<p class="quiet small">Loading {formatInteger(rowsLeft)} more rows …</p>{/if}
  {#if drawn.some(({ isReduced }) => isReduced)}
    <p class="quiet small">
      The plot shows the lowest and highest values of neighbouring points. A download has all of
      them.
    </p>
  {/if}
  {#each drawn as { problem }, index (index)}{#if problem}<p class="quiet small">
        {problem}
      </p>{/if}{/each}
{:else if layout.data}
  <Empty
    icon="trend"
    title={layout.data.rowCount > 0n ? 'No numbers to plot' : isOver ? 'No rows' : 'No rows yet'}
  >
    {#if layout.data.rowCount === 0n}<span>
        A program adds a row with <code>self.record(…)</code>.
      </span>{/if}
  </Empty>
{:else if !error}<p class="quiet">Loading …</p>{/if}
{#if error}<p class="error-text" role="alert">The plot may be incomplete: {error}</p>{/if}

<style>
  select {
    max-width: 40%;
  }
  .row {
    width: 100px;
  }
  .plot {
    display: flex;
    height: clamp(320px, 46dvh, 560px);
  }
</style>
