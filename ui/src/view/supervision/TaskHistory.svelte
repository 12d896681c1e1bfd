<!-- A task's wake rate, restart history and latest log lines. -->
<script lang="ts">
  import { formatInteger } from '../../format/number';
  import { formatAge, formatClock, formatDate } from '../../format/time';
  import type { GetTaskResponse } from '../../gen/labkeeper/v1/tree_pb.js';
  import { Query } from '../../state/query.svelte';
  import type { AppState } from '../../state/page.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import { wakesPerS } from './tasks';

  let { page, node, path }: { page: AppState; node: string; path: string } = $props();

  /** Polling interval, in ms. It is the same as the tree's. */
  const EVERY_MS = 1_000;

  let before: GetTaskResponse | undefined;
  async function fetchData() {
    const response = await page.client.getTask(node, path);
    const perS = wakesPerS(before, response);
    before = response;
    return { ...response, perS };
  }

  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(fetchData, page.timer, EVERY_MS);
  $effect(() => query.start());
</script>

<QueryResult {query} subject="The task’s history">
  {#snippet children({ nowMs, exits, log, perS })}
    <p class="quiet">Woken {perS === undefined ? '…' : formatInteger(perS)} times a second.</p>
    <h3>Restart history</h3>
    <ol class="small" aria-label="Restart history">
      {#each exits as { generation, atMs, reason } (generation)}
        <li><span class="quiet">{formatAge(Number(nowMs - atMs))} ago</span> {reason}</li>
      {:else}<li class="quiet">No exits.</li>{/each}
    </ol>
    <h3>Log</h3>
    <ol class="small" aria-label="Log">
      {#each log as line}
        {const ms = $derived(Number(line.timeUnixMs))}
        <li>
          <span class="quiet" title={formatDate(ms)}>
            {formatClock(ms)}
            {line.path.slice(path.length + 1)}
          </span>
          {#if line.level !== 'INFO'}<b>{line.level}</b>{/if}
          {line.text}
        </li>
      {:else}<li class="quiet">No recent log lines.</li>{/each}
    </ol>
  {/snippet}
</QueryResult>

<style>
  h3 {
    margin: 4px 0 0;
    font-size: inherit;
  }
  ol {
    margin: 0;
    padding: 0;
    list-style: none;
  }
  li {
    padding: 2px 0;
    border-top: 1px solid var(--track);
    overflow-wrap: anywhere;
  }
</style>
