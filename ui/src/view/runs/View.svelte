<!--
  The programs with their queues, all runs, and the chosen ones. The URL holds the chosen runs
  (`of`) and the search.
-->
<script lang="ts" module>
  export const title = 'Runs';
  export const isSecondary = true;
  export const order = 6.1;
  export const replay = 'none';
</script>

<script lang="ts">
  import { runsApi } from '../../api/runs';
  import type { RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import Empty from '../parts/Empty.svelte';
  import OutdatedNotice from '../parts/OutdatedNotice.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import Detail from './Detail.svelte';
  import Program from './Program.svelte';
  import RunList from './RunList.svelte';
  import { OVERLAID_MAX, REFRESH_MS, RUNS_LEVEL } from './runs';

  let { page }: { page: AppState } = $props();

  let list = $state<RunList>();
  let detail = $state<HTMLElement>();

  const api = $derived(runsApi(page.client));

  async function fetchLab() {
    const [programs, { runs }] = await Promise.all([api.programs(), api.list({ limit: '1' })]);
    return { programs, newest: runs[0] };
  }
  // svelte-ignore state_referenced_locally (`page` never changes)
  const lab = new Query(fetchLab, page.timer, REFRESH_MS);
  $effect(lab.start);

  /**
   * Without a choice, the page follows the run in progress. It stays at that run when it ends,
   * until the next one starts.
   */
  let followed = $state('');
  $effect(() => {
    const active = (lab.data?.programs ?? []).flatMap(({ current }) =>
      current ? [`${current.id}`] : [],
    );
    if (!active.includes(followed))
      followed = active[0] ?? (followed || `${lab.data?.newest?.id ?? ''}`);
  });
  const subject = $derived(page.address.route.subject);
  const ids = $derived([...new Set((subject || followed).match(/\d+/g))].slice(0, OVERLAID_MAX));

  // svelte-ignore state_referenced_locally
  const chosen = new Query(() => Promise.all(ids.map(api.get)), page.timer, REFRESH_MS);
  $effect(() => {
    void ids;
    return chosen.start();
  });
  const [first, ...others] = $derived(
    ids.flatMap((id) => chosen.data?.find((run) => `${run?.id}` === id) ?? []),
  );

  // On a narrow screen, the chosen run can be far from the list.
  $effect(() => {
    if (/^\d+$/.test(subject)) detail?.firstElementChild?.scrollIntoView({ block: 'nearest' });
  });

  function onchange(added?: RunRecord) {
    if (added && added.state !== 'queued') {
      followed = `${added.id}`;
      page.address.go({ subject: '' });
    }
    lab.start();
    chosen.start();
    list?.refresh();
  }
</script>

<QueryResult query={lab} subject="The list of programs">
  {#snippet children({ programs, newest })}
    {#if programs.length === 0 && !newest}
      <div class="card">
        <Empty icon="play" title="No runs yet">
          A run is one execution of a program, with its parameters and its data. Write a program as
          a Python program, or record a sweep from a script.
          {#if (page.site.cluster?.level || RUNS_LEVEL) < RUNS_LEVEL}The site keeps runs from
            feature level {RUNS_LEVEL}.{/if}
        </Empty>
      </div>
    {:else}
      <div class="runs">
        <div class="side">
          {#each programs as program (program.program)}<Program
              {page}
              {program}
              {onchange}
            />{/each}
          <div class="list"><RunList {page} shown={ids} bind:this={list} /></div>
        </div>
        <div class="detail" bind:this={detail}>
          {#if first}
            {#if chosen.error}<OutdatedNotice
                text="The run may have changed: {chosen.error}"
              />{/if}
            <Detail {page} runs={[first, ...others]} {programs} {onchange} />
          {:else if ids.length > 0}<p class="card quiet">{chosen.error || 'Loading …'}</p>
          {:else}
            <div class="card">
              <Empty icon="play" title="No runs yet">
                Start a program to see its steps and its data here.
              </Empty>
            </div>
          {/if}
        </div>
      </div>
    {/if}
  {/snippet}
</QueryResult>

<style>
  .runs {
    display: grid;
    grid-template-columns: 380px minmax(0, 1fr);
    align-items: start;
    gap: var(--gap);
  }
  .side,
  .detail {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--gap);
  }
  @media (max-width: 899px) {
    .runs {
      grid-template-columns: minmax(0, 1fr);
    }
    /* The chosen run comes before the list. */
    .side {
      display: contents;
    }
    .list {
      order: 1;
    }
  }
</style>
