<!-- The maximum, minimum, mean and standard deviation of each curve over the displayed span. -->
<script lang="ts">
  import { type Span, statsOf } from '../../data/series';
  import { formatTagValue, formatUnit } from '../../format/number';
  import { formatClock, formatDay } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import { DAY } from '../windows';
  import Deviation from './Deviation.svelte';
  import type { PlottedTrace } from './trace';

  interface Props {
    page: AppState;
    traces: readonly PlottedTrace[];
    /** Describes the time span. */
    title: string;
    lengthMs: number;
    /** The end of the span (UTC, ms), or undefined if it is live. */
    until: number | undefined;
    /** Undefined if tags cannot be removed. */
    onremove: ((tag: string) => void) | undefined;
  }
  let { page, traces, title, lengthMs, until, onremove }: Props = $props();

  const rows = $derived(traces.map((trace) => ({ ...trace, stats: statsOf(trace.series.rows) })));
  const formatTime = $derived(lengthMs >= DAY ? formatDay : formatClock);

  function describeTime({ from, to }: Span): string {
    const [start, end] = [formatTime(from), formatTime(Math.max(from, to - 1))];
    return start === end ? `at ${start}` : `at ${start} to ${formatTime(to)}`;
  }
</script>

{#snippet statCell(text: string, unit: string, at?: Span)}
  <td>
    <span><b>{text}</b> <span class="beside">{formatUnit(unit)}</span></span>
    {#if at !== undefined}<span class="quiet small">{describeTime(at)}</span>{/if}
  </td>
{/snippet}

<table class="card">
  <thead>
    <tr>
      <th>{title}</th><th>Highest</th><th>Lowest</th><th>Mean</th><th>
        <abbr title="Standard deviation of all samples, weighted by time">Std. dev.</abbr>
      </th><th><span class="sr-only">Remove</span></th>
    </tr>
  </thead>
  <tbody>
    {#each rows as { tag, displayName, source, unit, type, labels, display, stats } (tag)}
      <tr>
        <th scope="row" title={tag}>
          {displayName} <span class="quiet">{source}</span><span class="above">
            , {formatUnit(unit)}
          </span>
        </th>
        {#if stats}
          {const spread = $derived(stats.highest - stats.lowest)}
          {const isCode = $derived(
            type !== 'bool' &&
              labels[stats.highest] !== undefined &&
              labels[stats.lowest] !== undefined,
          )}
          {@render statCell(
            formatTagValue(stats.highest, { type, labels, display }, spread),
            unit,
            stats.highestAt,
          )}
          {@render statCell(
            formatTagValue(stats.lowest, { type, labels, display }, spread),
            unit,
            stats.lowestAt,
          )}
          <!--
            Codes have no mean. The mean of a bool is the fraction of the time in which it was true.
          -->
          {@render statCell(formatTagValue(isCode ? NaN : stats.mean, { display }, spread), unit)}
          <td>
            {#if isCode || type === 'bool' || page.access.isRemote}—{:else}<Deviation
                {page}
                {tag}
                {lengthMs}
                {until}
              />{/if}
          </td>
        {:else}<td colspan="4" class="quiet">no data in this span</td>{/if}
        <td class="away">
          {#if onremove}<button
              title="Remove from the plot"
              aria-label="Hide {displayName} of {source}"
              onclick={() => onremove(tag)}
            >
              ×
            </button>{/if}
        </td>
      </tr>
    {/each}
  </tbody>
</table>

<style>
  table {
    flex: none;
    border-spacing: 0;
    padding: 4px 12px;
  }
  th {
    text-align: left;
    font-weight: 400;
    padding: 0;
  }
  thead th {
    color: var(--ink2);
  }
  thead th:first-child {
    color: var(--ink);
    font-weight: 700;
  }
  td {
    padding: 0 0 0 12px;
  }
  thead th:not(:first-child) {
    padding-left: 12px;
  }
  td span {
    white-space: nowrap;
  }
  abbr {
    text-decoration: none;
  }
  .above {
    display: none;
  }
  .away {
    text-align: right;
  }
  button {
    min-width: 28px;
    min-height: 20px;
    padding: 0;
    border: 0;
    background: none;
  }
  @media (max-width: 699px) {
    tr {
      display: grid;
      grid-template-columns: repeat(4, 1fr);
      padding: 2px 0;
    }
    th:first-child {
      grid-column: 1 / -1;
      padding-right: 44px;
    }
    tr {
      position: relative;
    }
    .away,
    th:last-child {
      position: absolute;
      top: 0;
      right: 0;
    }
    button {
      min-width: 44px;
      min-height: 32px;
    }
    td,
    thead th:not(:first-child) {
      padding-left: 0;
    }
    td > :global(span) {
      display: block;
    }
    /* Four values with their units do not fit on one line. */
    td :global(.beside) {
      display: none;
    }
    .above {
      display: inline;
    }
  }
</style>
