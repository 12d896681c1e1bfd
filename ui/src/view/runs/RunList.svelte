<!-- Searches the records of runs. A click shows a run, and a tick adds it to the plot. -->
<script lang="ts">
  import { runsApi } from '../../api/runs';
  import { capitalised } from '../../command/progress';
  import { toggled } from '../../data/toggled';
  import { formatDate, formatDay } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import Link from '../parts/Link.svelte';
  import {
    OVERLAID_MAX,
    RUN_STATES,
    searchParams,
    summarizeParameters,
    titleOfRun,
    toMs,
  } from './runs';
  import RunState from './RunState.svelte';

  /** `shown` has the ids of the runs in the plot. */
  let { page, shown }: { page: AppState; shown: readonly string[] } = $props();

  /**
   * Refresh interval, in ms. A search can read every record, and only other users' changes are this
   * late.
   */
  const EVERY_MS = 3_000;
  /** The number of runs on a page, about two screens. */
  const PAGE_RUNS = 20;

  const { filter, tab: state } = $derived(page.address.route);
  /**
   * For each page that the user has turned to, the id that its runs are below. A new search starts
   * at the newest runs.
   */
  let turned = $derived.by((): bigint[] => (void [filter, state], []));

  function fetchData() {
    const fields = Object.entries({
      state,
      limit: `${PAGE_RUNS}`,
      before_id: `${turned.at(-1) ?? 0}`,
    });
    return runsApi(page.client).list([...searchParams(filter), ...fields]);
  }
  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(fetchData, page.timer, EVERY_MS);
  $effect(() => {
    void [filter, state, turned];
    return query.start();
  });

  export const refresh = query.start;
</script>

<section class="card" aria-label="All runs">
  <div class="toolbar">
    <input
      type="search"
      aria-label="Search runs"
      autocomplete="off"
      spellcheck="false"
      placeholder="Search, e.g. wafer 7, or top>=300"
      value={filter}
      oninput={(event) => page.address.go({ filter: event.currentTarget.value })}
    />
    <select
      aria-label="State"
      value={state}
      onchange={(event) => page.address.go({ tab: event.currentTarget.value })}
    >
      <option value="">Any state</option>
      {#each RUN_STATES as each (each)}<option value={each}>{capitalised(each)}</option>{/each}
    </select>
  </div>
  {#if query.error}<p class="error-text" role="alert">{query.error}</p>
  {:else if query.data}
    {const { runs, nextBeforeId } = $derived(query.data)}
    <ul>
      {#each runs as run (run.id)}
        {const id = $derived(`${run.id}`)}
        {const isShown = $derived(shown.includes(id))}
        {const atMs = $derived(toMs(run.startedUnixNs ?? run.requestedUnixNs))}
        <li class={{ shown: isShown }}>
          <label title="Overlay">
            <input
              type="checkbox"
              aria-label="Overlay run {id}"
              checked={isShown}
              disabled={isShown ? shown.length === 1 : shown.length >= OVERLAID_MAX}
              onchange={() => page.address.go({ subject: toggled(shown, [id]).join() })}
            />
          </label>
          <Link {page} to={{ subject: id }}>
            <span class="line"><b>{titleOfRun(run)}</b><RunState {run} /></span>
            <span class="line quiet small">
              <span>{[run.program, run.user].filter(Boolean).join(' · ')}</span>
              <time title={formatDate(atMs)}>{formatDay(atMs)}</time>
            </span>
            <span class="quiet small parameters">{summarizeParameters(run, page.config.site)}</span>
          </Link>
        </li>
      {:else}<li class="quiet">{filter || state ? 'No run matches.' : 'No runs yet.'}</li>{/each}
    </ul>
    {#if turned.length > 0 || nextBeforeId > 0n}
      <div class="toolbar">
        <button disabled={turned.length === 0} onclick={() => (turned = turned.slice(0, -1))}>
          Newer
        </button>
        <button disabled={nextBeforeId === 0n} onclick={() => (turned = [...turned, nextBeforeId])}>
          Older
        </button>
      </div>
    {/if}
  {:else}<p class="quiet">Loading …</p>{/if}
</section>

<style>
  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 8px;
    padding-top: 12px;
  }
  [type='search'] {
    flex: 1;
    width: 0;
  }
  ul {
    margin: 0 -6px;
  }
  li {
    display: flex;
    margin-bottom: 1px;
    padding: 0 6px;
    border-radius: var(--radius-small);
  }
  li:has(label):hover,
  .shown {
    background: var(--bg);
  }
  label {
    padding: 7px 10px 0 0;
  }
  label input {
    min-height: 0;
    margin: 0;
  }
  li :global(a) {
    flex: 1;
    min-width: 0;
    padding: 5px 0;
    text-decoration: none;
    overflow-wrap: anywhere;
  }
  .line {
    display: flex;
    justify-content: space-between;
    align-items: flex-start;
    gap: 8px;
  }
  time {
    white-space: nowrap;
  }
  .parameters {
    display: block;
    overflow: hidden;
    white-space: nowrap;
    text-overflow: ellipsis;
  }
  @media (max-width: 699px) {
    label {
      min-width: 36px;
    }
  }
</style>
