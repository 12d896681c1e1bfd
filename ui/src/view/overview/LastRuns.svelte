<!--
  The runs that have ended last, and the way to the next one. It is absent if the site has neither
  runs nor programs.
-->
<script lang="ts">
  import { runsApi } from '../../api/runs';
  import { isProgram } from '../../data/bookkeeping';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import { formatWhen } from '../alarms/describe';
  import Link from '../parts/Link.svelte';
  import OutdatedNotice from '../parts/OutdatedNotice.svelte';
  import Panel from '../parts/Panel.svelte';
  import RunState from '../runs/RunState.svelte';
  import { hasEnded, RUNS_LEVEL, titleOfRun, toMs } from '../runs/runs';

  let { page }: { page: AppState } = $props();

  /** Refresh interval, in ms. Runs in progress have their own cards, so it can be long. */
  const EVERY_MS = 10_000;
  /** The number of listed runs, which leaves room for the notes. */
  const LISTED_MAX = 3;
  /** The newest records can be those of queued runs, so more are fetched than listed. */
  const FETCHED_MAX = 30;

  const hasRuns = $derived((page.site.cluster?.level ?? 0) >= RUNS_LEVEL);
  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(
    () => runsApi(page.client).list({ limit: `${FETCHED_MAX}` }),
    page.timer,
    EVERY_MS,
  );
  $effect(() => (hasRuns ? query.start() : undefined));

  const runs = $derived((query.data?.runs ?? []).filter(hasEnded).slice(0, LISTED_MAX));
  const site = $derived(page.config.site);
  const programs = $derived(
    Object.entries(site?.devices ?? {})
      .filter(([name, { segment }]) => isProgram(`${segment}/${name}`, site))
      .map(([name]) => name),
  );
</script>

{#if query.data && runs.length + programs.length > 0}
  <Panel title={runs.length > 0 ? 'Last runs' : 'Programs'}>
    {#snippet side()}<Link {page} to={{ page: 'runs' }}>Open Runs</Link>{/snippet}
    {#if runs.length > 0}
      <ul>
        {#each runs as run (run.id)}
          <li>
            <span class="name">
              <Link {page} to={{ page: 'runs', subject: `${run.id}` }}>{titleOfRun(run)}</Link>
              <span class="quiet">{run.program}</span>
            </span>
            <time class="quiet">
              {formatWhen(toMs(run.endedUnixNs ?? run.requestedUnixNs), page.site.ms)}
            </time>
            <RunState {run} />
          </li>
        {/each}
      </ul>
    {:else}
      <p class="name">{programs.join(', ')}</p>
    {/if}
    {#if query.error}<OutdatedNotice text="Further runs may have ended." />{/if}
  </Panel>
{/if}

<style>
  li {
    display: flex;
    align-items: baseline;
    gap: 8px;
    padding: 3px 0;
    border-top: 1px solid var(--track);
  }
  .name {
    flex: 1;
    min-width: 0;
    overflow-wrap: anywhere;
  }
  .name :global(a) {
    font-weight: 600;
    text-decoration: none;
  }
</style>
