<!-- A run in progress: its current step, its duration and Stop. -->
<script lang="ts">
  import { formatAge } from '../../format/time';
  import type { RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Link from '../parts/Link.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import { pathOf, titleOfRun, toMs } from './runs';
  import RunState from './RunState.svelte';
  import StopRun from './StopRun.svelte';

  interface Props {
    page: AppState;
    run: RunRecord;
    /** Whether the line names the program. */
    hasProgram?: boolean;
    onchange: () => void;
  }
  let { page, run, hasProgram = false, onchange }: Props = $props();

  const path = $derived(run.program && pathOf(run));
  $effect(() => (path ? page.tags.subscribe([`${path}/step`, `${path}/running`]) : undefined));
  // svelte-ignore state_referenced_locally (`page` never changes)
  const step = new LiveTag(page, () => `${path}/step`);
  // svelte-ignore state_referenced_locally
  const running = new LiveTag(page, () => `${path}/running`);

  const isStopping = $derived(run.state === 'running' && running.reading?.setpoint?.value?.kind.value === false);
  const activity = $derived.by(() => {
    if (!step.shown || run.state !== 'running') return '';
    return step.shown.trust === 'good' ? step.shown.value : `The current step is not known: ${step.shown.quality.toLowerCase()}`;
  });
  const duration = $derived(formatAge(Math.max(0, page.site.ms - toMs(run.startedUnixNs ?? run.requestedUnixNs))));
</script>

<div class="run" data-testid="active-run">
  <div>
    <p>
      <Link {page} to={{ page: 'runs', subject: `${run.id}` }}><b>{titleOfRun(run)}</b></Link>
      <RunState {run} />
    </p>
    <p class="step" title={activity} data-testid="step">{isStopping ? 'Stopping. ' : ''}{activity}</p>
    <p class="quiet small">{[hasProgram && run.program, run.user, duration].filter(Boolean).join(' · ')}</p>
  </div>
  <StopRun {page} {run} {onchange} />
</div>

<style>
  .run {
    display: grid;
    grid-template-columns: minmax(0, 1fr) auto;
    align-items: center;
    gap: 8px;
    overflow-wrap: anywhere;
  }
  .run :global(a) {
    margin-right: 4px;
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
</style>
