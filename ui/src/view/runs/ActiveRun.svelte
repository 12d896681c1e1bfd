<!-- A run in progress: its current step, its progress, its duration and Stop. -->
<script lang="ts">
  import { formatDuration, formatMoment } from '../../format/time';
  import type { RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import Link from '../parts/Link.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import { pathOf, REFRESH_MS, titleOfRun, toMs } from './runs';
  import RunProgress from './RunProgress.svelte';
  import StopRun from './StopRun.svelte';

  interface Props {
    page: AppState;
    run: RunRecord;
    /** Whether the line names the program. */
    hasProgram?: boolean;
    onchange: () => void;
  }
  let { page, run, hasProgram = false, onchange }: Props = $props();

  /**
   * The number of the journal's last steps in which a sleep is looked for. Each thread can have
   * one.
   */
  const LAST_STEPS = 4;
  /** The rest of a shorter sleep is over before a user has read it. */
  const LONG_SLEEP_S = 5;

  const path = $derived(run.program && pathOf(run));
  $effect(() => (path ? page.tags.subscribe([`${path}/step`, `${path}/running`]) : undefined));
  // svelte-ignore state_referenced_locally (`page` never changes)
  const step = new LiveTag(page, () => `${path}/step`);
  // svelte-ignore state_referenced_locally
  const running = new LiveTag(page, () => `${path}/running`);

  // During a sleep, the tag `step` still names the step before it.
  // svelte-ignore state_referenced_locally
  const journal = new Query(() => page.client.getRun(path, LAST_STEPS), page.timer, REFRESH_MS);
  $effect(() => (path ? journal.start() : undefined));
  const sleepEndNs = $derived.by(() => {
    if (journal.error || journal.data?.suspended || journal.data?.run?.id !== run.journalId)
      return undefined;
    const latest = journal.data.run.steps.findLast(({ state }) => state === 'running');
    return latest?.kind === 'sleep' ? latest.deadlineUnixNs : undefined;
  });

  const isStopping = $derived(
    run.state === 'running' && running.reading?.setpoint?.value?.kind.value === false,
  );
  const activity = $derived.by(() => {
    if (!step.shown || run.state !== 'running') return '';
    if (step.shown.trust !== 'good')
      return `The current step is not known: ${step.shown.quality.toLowerCase()}`;
    if (sleepEndNs === undefined) return step.shown.value;

    const waiting = `waiting until ${formatMoment(toMs(sleepEndNs), page.site.ms)}`;
    const leftS = (toMs(sleepEndNs) - page.site.ms) / 1_000;
    return leftS < LONG_SLEEP_S ? waiting : `${waiting}, ${formatDuration(leftS * 1_000)} more`;
  });
  const duration = $derived(
    formatDuration(Math.max(0, page.site.ms - toMs(run.startedUnixNs ?? run.requestedUnixNs))),
  );
</script>

<div class="run" data-testid="active-run">
  <div>
    <p>
      <Link {page} to={{ page: 'runs', subject: `${run.id}` }}><b>{titleOfRun(run)}</b></Link>
    </p>
    <p class="step" title={activity} data-testid="step">
      <b>
        {run.state === 'starting'
          ? 'Starting'
          : isStopping
            ? 'Stopping'
            : run.pausedBecause
              ? 'Paused'
              : 'Running'}
      </b>
      {activity}
    </p>
    <p class="quiet small">
      {[hasProgram && run.program, run.user, duration].filter(Boolean).join(' · ')}
    </p>
  </div>
  <StopRun {page} {run} {onchange} />
  {#if run.program}<div class="wide"><RunProgress {page} {run} /></div>{/if}
</div>

<style>
  .run {
    display: grid;
    grid-template-columns: minmax(0, 1fr) auto;
    align-items: center;
    gap: 0 8px;
    overflow-wrap: anywhere;
  }
  .wide {
    grid-column: 1 / -1;
  }
  .run :global(a) {
    text-decoration: none;
  }
  .run :global(a:hover) {
    text-decoration: underline;
  }
  /* The line keeps its height, so that a new step does not move Stop. */
  .step {
    height: 1lh;
    overflow: hidden;
    white-space: nowrap;
    text-overflow: ellipsis;
  }
  .step b {
    margin-right: 4px;
    color: var(--setpoint);
  }
</style>
