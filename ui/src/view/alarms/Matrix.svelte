<!--
  Alarm counts by segment and priority. Clicking a count filters the list, and a second click clears
  the filter.
-->
<script lang="ts">
  import { type Priority, priorityName } from '../../format/alarm';
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import { type Cell, cellsOf, type MatrixFilter, matrixOf } from './matrix';

  interface Props {
    alarms: readonly AlarmStatus[];
    segments: readonly string[];
    choice: MatrixFilter;
    onchoose: (choice: MatrixFilter) => void;
  }
  let { alarms, segments, choice, onchoose }: Props = $props();

  const rows = $derived(matrixOf(alarms, segments));
  const totals = $derived(cellsOf(alarms));

  const isChosen = (area: string, priority: Priority | undefined) =>
    choice.area === area && choice.priority === priority;
  const choose = (area: string, priority: Priority) =>
    onchoose(isChosen(area, priority) ? { area: '', priority: undefined } : { area, priority });
</script>

{#snippet countCell(area: string, { priority, count, unacknowledged }: Cell)}
  <td>
    {#if count > 0}
      <button
        class={[`p${priority}`, { unseen: unacknowledged > 0 }]}
        aria-pressed={isChosen(area, priority)}
        aria-label="{count} {priorityName(priority)} in {area ||
          'all segments'}, {unacknowledged} not acknowledged"
        onclick={() => choose(area, priority)}
      >
        {count}
      </button>
    {:else}<span aria-hidden="true">·</span><span class="sr-only">none</span>{/if}
  </td>
{/snippet}

<section class="card" aria-label="Alarms by segment and priority">
  <table>
    <thead>
      <tr>
        <th scope="col">Segment</th>
        {#each totals as { priority, count } (priority)}<th scope="col">
            <span aria-hidden="true">
              <PriorityMark {priority} quiet={count === 0} />
            </span>{priorityName(priority)}
          </th>{/each}
      </tr>
    </thead>
    <tbody>
      {#each rows as { area, cells } (area)}
        <tr class={{ calm: cells.every(({ count }) => count === 0) }}>
          <th scope="row">{area}</th>
          {#each cells as cell (cell.priority)}{@render countCell(area, cell)}{/each}
        </tr>
      {/each}
      <tr class="all">
        <th scope="row">all</th>
        {#each totals as cell (cell.priority)}{@render countCell('', cell)}{/each}
      </tr>
    </tbody>
  </table>
  <p class="quiet small">A frame marks unacknowledged alarms.</p>
</section>

<style>
  table {
    width: 100%;
    border-collapse: collapse;
  }
  th {
    padding: 2px;
    font-weight: 400;
    border-bottom: 1px solid var(--line);
  }
  thead th {
    font-size: 12px;
    color: var(--ink2);
    vertical-align: bottom;
  }
  thead :global(svg) {
    margin: 2px auto;
  }
  th:first-child {
    text-align: left;
    overflow-wrap: anywhere;
  }
  td {
    height: 30px;
    padding: 2px;
    text-align: center;
    color: var(--ink2);
    border-bottom: 1px solid var(--track);
  }
  tbody th {
    border-color: var(--track);
  }
  .all > * {
    border: 0;
    font-weight: 700;
  }
  button {
    min-width: 30px;
    min-height: 24px;
    padding: 0 5px;
    font-weight: 700;
    border-color: var(--line);
  }
  .unseen {
    border: 2px solid var(--edge);
  }
  .p1 {
    --edge: var(--p1);
  }
  .p2 {
    --edge: var(--p2);
  }
  .p3 {
    --edge: var(--p3);
  }
  .p4 {
    --edge: var(--p4);
  }
  button[aria-pressed='true'] {
    background: var(--ink);
    color: var(--panel);
  }
  p {
    margin-top: 4px;
  }
  @media (max-width: 699px) {
    .calm {
      display: none;
    }
    button {
      min-width: 46px;
      min-height: 44px;
    }
  }
</style>
