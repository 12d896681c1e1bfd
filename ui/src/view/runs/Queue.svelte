<!--
  The runs that wait for a program, with the buttons that edit, move and remove them, and that pause
  the queue.
-->
<script lang="ts">
  import { runsApi } from '../../api/runs';
  import type { ProgramInfo, RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Icon from '../parts/Icon.svelte';
  import Link from '../parts/Link.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import { canOperate } from '../parts/phone';
  import Review from '../parts/Review.svelte';
  import Dialog from './Dialog.svelte';
  import RunForm from './RunForm.svelte';
  import { pathOf, summarizeParameters, titleOfRun } from './runs';
  import StopRun from './StopRun.svelte';

  let { page, program, onchange }: { page: AppState; program: ProgramInfo; onchange: () => void } =
    $props();

  /** The number of runs that are listed at first. A queue can have thousands. */
  const SHOWN_MAX = 5;

  let isExpanded = $state(false);
  let isResuming = $state(false);
  let edited = $state.raw<RunRecord>();

  const api = $derived(runsApi(page.client));
  const on = $derived(pathOf(program));
  const { queue, pauseCause } = $derived(program);

  const setPaused = (paused: boolean, requestId: string, reason = '') =>
    api.setPaused({ program: on, paused, requestId, actor: page.operator.actor, reason });

  function close() {
    [edited, isResuming] = [undefined, false];
    onchange();
  }
</script>

{#snippet move(run: RunRecord, position: number, text: string, icon: 'up' | 'down' | 'play')}
  <OperationButton
    {page}
    call="EditRun"
    {on}
    name="{text} {run.id}"
    disabled={position === run.position || position < 1 || position > queue.length}
    send={(requestId) =>
      api.edit({
        id: run.id,
        position,
        expectedRevision: run.revision,
        requestId,
        actor: page.operator.actor,
      })}
    ondone={onchange}
  >
    <Icon name={icon} />{text}
  </OperationButton>
{/snippet}

{#if queue.length > 0 || pauseCause}
  <div class="toolbar head">
    <h3>
      {pauseCause ? 'Queue paused' : 'Queue'}
      {#if queue.length > 0}<span class="quiet">{queue.length} waiting</span>{/if}
    </h3>
    {#if !pauseCause && page.isOperable}
      <OperationButton
        {page}
        call="SetQueuePaused"
        {on}
        name="Pause {on}"
        send={(id) => setPaused(true, id)}
        ondone={onchange}
      >
        <Icon name="pause" />Pause
      </OperationButton>
    {:else if pauseCause && canOperate(page)}
      <GuardedButton {page} call="SetQueuePaused" {on} onclick={() => (isResuming = true)}>
        <Icon name="play" />Resume …
      </GuardedButton>
    {/if}
  </div>
  {#if pauseCause}<p class="cause" data-testid="pause-cause">{pauseCause}</p>{/if}
  <ol aria-label="Queue">
    {#each isExpanded ? queue : queue.slice(0, SHOWN_MAX) as run (run.id)}
      <li>
        <details>
          <summary>
            <span class="quiet">{run.position}</span>
            <span>
              {titleOfRun(run)}<span class="quiet small parameters">
                {summarizeParameters(run, page.config.site)}
              </span>
            </span>
            <Icon name="more" />
          </summary>
          <div class="toolbar">
            {#if canOperate(page)}
              <GuardedButton {page} call="EditRun" {on} onclick={() => (edited = run)}>
                Edit …
              </GuardedButton>
              {@render move(run, run.position - 1, 'Up', 'up')}
              {@render move(run, run.position + 1, 'Down', 'down')}
              {#if run.position > 2}{@render move(run, 1, 'Next', 'play')}{/if}
            {:else}<Link {page} to={{ page: 'runs', subject: `${run.id}` }} class="button">
                Show
              </Link>{/if}
            <StopRun {page} {run} {onchange} />
          </div>
        </details>
      </li>
    {/each}
  </ol>
  {#if queue.length > SHOWN_MAX}
    <button class="ghost" onclick={() => (isExpanded = !isExpanded)}>
      {isExpanded ? 'Show fewer' : `Show all ${queue.length}`}
    </button>
  {/if}
{/if}
{#if edited}<RunForm {page} {program} run={edited} isEdit onclose={close} />{/if}
{#if isResuming}
  <Dialog label="Resume the queue" onclose={close}>
    <Review
      {page}
      title="Resume the queue"
      call="SetQueuePaused"
      {on}
      send={(id, reason) => setPaused(false, id, reason)}
      onclose={close}
    >
      {#if queue[0]}
        <p>
          {titleOfRun(queue[0])}
          <span class="quiet">starts {program.current ? 'after the current run' : 'at once'}.</span>
        </p>
        <p class="quiet">{summarizeParameters(queue[0], page.config.site)}</p>
      {:else}<p>No run is waiting.</p>{/if}
    </Review>
  </Dialog>
{/if}

<style>
  .head {
    padding-top: 8px;
    border-top: 1px solid var(--line);
  }
  h3 {
    flex: 1;
  }
  h3 span {
    font-weight: 400;
  }
  .cause {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
  }
  .cause,
  summary {
    overflow-wrap: anywhere;
  }
  summary {
    display: grid;
    grid-template-columns: auto minmax(0, 1fr) auto;
    align-items: center;
    gap: 10px;
    margin: 0 -6px;
    padding: 3px 6px;
    border-radius: var(--radius-small);
    cursor: pointer;
  }
  summary:hover {
    background: var(--bg);
  }
  .parameters {
    display: block;
  }
  details .toolbar {
    gap: 6px;
    padding: 2px 0 8px 17px;
  }
</style>
