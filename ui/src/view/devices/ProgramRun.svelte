<!-- A run of a program: its state, one page of its steps, and the traceback of a failure. -->
<script lang="ts">
  import { runsApi } from '../../api/runs';
  import { formatDate, formatDay, formatSpan } from '../../format/time';
  import type { RunStep } from '../../gen/labkeeper/v1/run_pb.js';
  import type { RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import Check from '../parts/Check.svelte';
  import Panel from '../parts/Panel.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import { hasEnded, toMs } from '../runs/runs';
  import { describeResume, pageOfSteps, parseSteps } from '../runs/stored-steps';

  /** Without `record`, it shows the program's current or last run. */
  let { page, device, record }: { page: AppState; device: string; record?: RunRecord } = $props();

  /** Polling interval, in ms. A page of steps is a few kB. */
  const EVERY_MS = 1_000;
  /** Number of steps on a page, about one screen. */
  const PAGE_STEPS = 20;

  /**
   * The page that the user has turned to. Without one, or after a new run has started, the latest
   * steps are shown.
   */
  let turned = $state<{ run: string; from: number }>();

  /**
   * The steps of a run whose journal has been replaced. They can take megabytes, and are fetched
   * once.
   */
  let stored: ReturnType<typeof parseSteps> | undefined;

  /** A result is raw JSON, such as a time in seconds. The error of a step is always shown. */
  let hasResults = $state(false);
  const isResultShown = ({ kind, state }: RunStep) =>
    hasResults || state === 'failed' || ['parameter', 'resume'].includes(kind);

  async function fetchData() {
    if (stored !== undefined) return pageOfSteps(stored, PAGE_STEPS, turned?.from);
    const response = await page.client.getRun(device, PAGE_STEPS, turned?.from);
    if (record && response.run?.id !== record.journalId) {
      if (hasEnded(record))
        stored = parseSteps(
          await runsApi(page.client).document(record.id, 'steps'),
          record.journalId,
        );
      return pageOfSteps(stored, PAGE_STEPS, turned?.from);
    }
    return turned && turned.run !== response.run?.id
      ? page.client.getRun(device, PAGE_STEPS)
      : response;
  }

  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(fetchData, page.timer, EVERY_MS);
  $effect(() => {
    void turned;
    return query.start();
  });

  /** The steps of a procedure share an entry, whose `repeats` then counts different steps. */
  function repetitions({ repeats, replay }: RunStep): string {
    return repeats > 0n && !replay.includes('"entries":') ? ` (${repeats + 1n} times)` : '';
  }

  function timing({ startedUnixNs, endedUnixNs, deadlineUnixNs, kind }: RunStep): string {
    if (['resume', 'keep', 'parameter', 'failure', 'hold', 'values'].includes(kind)) return '';
    if (endedUnixNs !== undefined) return formatSpan(toMs(endedUnixNs - startedUnixNs));
    return deadlineUnixNs === undefined
      ? ''
      : `${kind === 'sleep' ? 'until' : 'times out'} ${formatDate(toMs(deadlineUnixNs))}`;
  }
</script>

<Panel
  title={record ? 'Steps' : 'Run'}
  subtitle={query.data?.run && !record
    ? (query.data.run.end?.state ?? (query.data.paused ? 'paused' : 'running'))
    : ''}
>
  <QueryResult {query} subject="The run">
    {#snippet children({ run, stepCount })}
      {#if run}
        {const first = $derived(run.steps[0]?.number ?? 0)}
        {const next = $derived(first + run.steps.length)}
        {#if !record}<p class="quiet">
            Started {formatDate(toMs(run.startedUnixNs))}{run.end
              ? `, ended ${formatDate(toMs(run.end.timeUnixNs))}`
              : ''}.
          </p>
          {#if run.end?.message}<p class="wrong">{run.end.message}</p>{/if}{/if}
        {#if run.full && run.end && stepCount === 0}
          <p class="quiet">The steps are not stored, because other programs needed the space.</p>
        {:else if run.full}
          <p class="wrong">
            The run journal is full. Later steps are not shown, and a resumed run repeats their
            waits.
          </p>
        {/if}
        {#snippet steps()}
          <div>
            <Check text="Show results" checked={hasResults} onchange={(on) => (hasResults = on)} />
          </div>
          <ol aria-label="Steps">
            <!-- A record shows its parameters itself. -->
            {#each run.steps.filter(({ kind }) => !record || kind !== 'parameter') as step (step.number)}
              {const startedMs = $derived(toMs(step.startedUnixNs))}
              <li>
                <time class="quiet" title={formatDate(startedMs)}>{formatDay(startedMs)}</time>
                <span>
                  {#if step.kind === 'resume'}{describeResume(step)}
                  {:else}<span class="quiet">{step.kind}</span>
                    {step.name}{repetitions(step)}{/if}
                  {#if step.result && isResultShown(step)}<code class="quiet">
                      {step.result}
                    </code>{/if}
                </span>
                <span>
                  {#if step.kind !== 'resume'}<span
                      class={{ failed: step.state === 'failed', moving: step.state === 'running' }}
                    >
                      {step.state}
                    </span>{/if}
                  <span class="quiet">{timing(step)}</span>
                </span>
              </li>
            {:else}<li class="quiet">No steps.</li>{/each}
          </ol>
          {#if run.steps.length < stepCount}
            <p class="pages">
              <span class="quiet">Steps {first + 1} to {next} of {stepCount}</span>
              <button
                disabled={first === 0}
                onclick={() => (turned = { run: run.id, from: Math.max(0, first - PAGE_STEPS) })}
              >
                Earlier
              </button>
              <button
                disabled={next >= stepCount}
                onclick={() => (turned = { run: run.id, from: next })}
              >
                Later
              </button>
              <button disabled={turned?.run !== run.id} onclick={() => (turned = undefined)}>
                Latest
              </button>
            </p>
          {/if}
        {/snippet}
        {#if record}{@render steps()}
        {:else}<details><summary>Details of the steps</summary>{@render steps()}</details>{/if}
        {#if run.end?.traceback}<pre class="small" aria-label="Traceback">{run.end
              .traceback}</pre>{/if}
      {:else}
        <p class="quiet">
          {record
            ? 'No steps are stored.'
            : 'No run is recorded. Runs are recorded from feature level 3.'}
        </p>
      {/if}
    {/snippet}
  </QueryResult>
</Panel>

<style>
  ol {
    margin: 0;
    padding: 0;
    list-style: none;
  }
  li {
    display: flex;
    flex-wrap: wrap;
    gap: 0 8px;
    padding: 2px 0;
    border-top: 1px solid var(--track);
  }
  li > :nth-child(2) {
    flex: 1 1 12em;
    min-width: 0;
    max-height: 6lh;
    overflow-y: auto;
  }
  li,
  pre,
  .wrong {
    overflow-wrap: anywhere;
  }
  pre {
    margin: 0;
    white-space: pre-wrap;
  }
  .pages {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 8px;
  }
  .wrong {
    padding-left: 8px;
    border-left: 4px solid var(--bad);
  }
  .moving {
    color: var(--setpoint);
    font-weight: 700;
  }
  .failed {
    color: var(--p1);
    font-weight: 700;
  }
</style>
