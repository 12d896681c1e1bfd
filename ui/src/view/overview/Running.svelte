<!--
  The runs and the long actions that are in progress, each with Stop. It is absent if there are
  none.
-->
<script lang="ts">
  import { runsApi } from '../../api/runs';
  import { isPending } from '../../command/progress';
  import { titleOf } from '../../format/alarm';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import Link from '../parts/Link.svelte';
  import OutdatedNotice from '../parts/OutdatedNotice.svelte';
  import ActiveRun from '../runs/ActiveRun.svelte';
  import { RUNS_LEVEL } from '../runs/runs';
  import ActionStatus from '../setpoint/ActionStatus.svelte';
  import StopButton from '../setpoint/StopButton.svelte';

  let { page }: { page: AppState } = $props();

  /**
   * Refresh interval, in ms. The query can read every record, and an overview stays open for weeks.
   */
  const EVERY_MS = 3_000;
  /** The number of listed runs: two rows of three. */
  const RUNS_MAX = 6;

  const hasRuns = $derived((page.site.cluster?.level ?? 0) >= RUNS_LEVEL);
  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(
    () => runsApi(page.client).list({ state: 'running', limit: `${RUNS_MAX + 1}` }),
    page.timer,
    EVERY_MS,
  );
  $effect(() => (hasRuns ? query.start() : undefined));

  const runs = $derived(query.data?.runs ?? []);
  const actions = $derived(page.commands.longActions.filter(isPending));
</script>

{#if runs.length + actions.length > 0}
  <section aria-label="Running">
    {#each runs.slice(0, RUNS_MAX) as run (run.id)}
      <div class="card"><ActiveRun {page} {run} hasProgram onchange={query.start} /></div>
    {/each}
    {#each actions as command (command.id)}
      <div class="card toolbar">
        <div class="action">
          <Link {page} to={{ page: 'devices', subject: command.tag }}>
            <b>{titleOf(command.tag, page.config.site)}</b>
          </Link>
          <span class="quiet">{command.tag.split('/')[1]}</span>
          <ActionStatus {page} {command} />
        </div>
        {#if page.isOperable}<StopButton {page} tag={command.tag} />{/if}
      </div>
    {/each}
    {#if runs.length > RUNS_MAX}<Link {page} to={{ page: 'runs', tab: 'running' }}>
        More runs are in progress
      </Link>{/if}
    {#if query.error}<OutdatedNotice text="These runs may have ended." />{/if}
  </section>
{/if}

<style>
  section {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 360px), 1fr));
    gap: 10px;
  }
  .action {
    flex: 1;
    min-width: 0;
  }
  .action :global(a) {
    text-decoration: none;
  }
  /* On a phone, alarms come first. */
  @media (max-width: 699px) {
    section {
      order: 1;
      gap: 8px;
    }
  }
</style>
