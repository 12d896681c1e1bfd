<!-- The chosen run with its plot, parameters, steps and files, or several runs in one plot. -->
<script lang="ts">
  import { formatDate, formatDuration } from '../../format/time';
  import type { ProgramInfo, RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import ProgramRun from '../devices/ProgramRun.svelte';
  import CsvFormat from '../parts/CsvFormat.svelte';
  import Facts from '../parts/Facts.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Icon from '../parts/Icon.svelte';
  import InfoTable from '../parts/InfoTable.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import Panel from '../parts/Panel.svelte';
  import { canOperate } from '../parts/phone';
  import { download } from './download';
  import RunChanges from './RunChanges.svelte';
  import RunForm from './RunForm.svelte';
  import RunPlot from './RunPlot.svelte';
  import RunProgress from './RunProgress.svelte';
  import {
    describeParameters,
    hasEnded,
    isActive,
    pathOf,
    summarizeParameters,
    titleOfRun,
    toMs,
  } from './runs';
  import RunState from './RunState.svelte';
  import Settings from './Settings.svelte';
  import StopRun from './StopRun.svelte';

  interface Props {
    page: AppState;
    runs: readonly [RunRecord, ...RunRecord[]];
    programs: readonly ProgramInfo[];
    onchange: (added?: RunRecord) => void;
  }
  let { page, runs, programs, onchange }: Props = $props();

  const FORMATS = [
    ['csv', 'CSV'],
    ['parquet', 'Parquet'],
  ] as const;

  const [run] = $derived(runs);
  const id = $derived(run.id);
  const programOf = ({ program }: RunRecord) =>
    programs.find((each) => each.program === program && !each.problem);
  const hasBegun = $derived(run.startedUnixNs !== undefined);

  let repeated = $state.raw<RunRecord>();
  let areSettingsOpen = $state(false);

  const facts = $derived.by(() => {
    const { program, user, reason, requestedUnixNs, startedUnixNs, endedUnixNs } = run;
    const endMs = endedUnixNs === undefined ? page.site.ms : toMs(endedUnixNs);
    const rows: [string, string][] = [
      ['Program', program],
      ['User', user],
      ['Reason', reason],
      [hasBegun ? 'Started' : 'Requested', formatDate(toMs(startedUnixNs ?? requestedUnixNs))],
      [
        'Duration',
        startedUnixNs === undefined ? '' : formatDuration(Math.max(0, endMs - toMs(startedUnixNs))),
      ],
    ];
    return rows.filter(([, text]) => text !== '');
  });

  function closeForm(added?: RunRecord) {
    repeated = undefined;
    onchange(added);
  }
</script>

{#snippet downloads(record: RunRecord)}
  {#each FORMATS as [format, text] (format)}
    {const name = $derived(`Download ${record.id} ${format}`)}
    <OperationButton
      {page}
      call="DownloadRun"
      {name}
      noRetry
      needsLeader={false}
      send={() => download(page, record, format)}
    >
      <Icon name="download" />{page.operations.all.get(name)?.isPending ? 'Downloading …' : text}
    </OperationButton>
  {/each}
{/snippet}

<section class="card" aria-label="Chosen run">
  <div class="toolbar">
    {#if runs.length > 1}<h2 class="page-title">{runs.length} runs</h2>
      <div class="toolbar push"><CsvFormat {page} /></div>
    {:else}
      <h2 class="page-title">{titleOfRun(run)}</h2>
      <RunState {run} />
      <div class="toolbar push">
        {#if hasBegun}<CsvFormat {page} />{@render downloads(run)}{/if}
        {#if !hasEnded(run)}<StopRun {page} {run} {onchange} />
        {:else if programOf(run) && canOperate(page)}
          <GuardedButton {page} call="StartRun" on={pathOf(run)} onclick={() => (repeated = run)}>
            Run again …
          </GuardedButton>
        {/if}
      </div>
    {/if}
  </div>
  {#if runs.length === 1}
    {const description = $derived(programOf(run)?.description)}
    {#if description}<p class="quiet">{description}</p>{/if}
    {#if isActive(run) && run.program}<RunProgress {page} {run} />{/if}
    {#if run.message}<p class={['note', { failed: run.state === 'failed' }]}>{run.message}</p>{/if}
    {#if run.pausedBecause}<p class="note">
        Paused: {run.pausedBecause}. Resume or stop it on the Overview.
      </p>{/if}
    {#if run.warning && run.warning !== run.message}<p class="note">{run.warning}</p>{/if}
  {/if}
  {#if hasBegun}<RunPlot {page} {runs} />
  {:else if run.state === 'queued'}<p class="quiet">
      It is number {run.position} in the queue.
    </p>{/if}
</section>

{#if runs.length > 1}
  <Panel title="Parameters">
    <InfoTable
      label="Overlaid runs"
      heads={['Run', 'Parameters', 'Download']}
      rows={runs}
      idOf={({ id }) => `${id}`}
    >
      {#snippet cells(each)}
        <th scope="row">{titleOfRun(each)}</th>
        <td data-head="Parameters">{summarizeParameters(each, page.config.site)}</td>
        <td data-head="Download"><div class="toolbar">{@render downloads(each)}</div></td>
      {/snippet}
    </InfoTable>
  </Panel>
{:else}
  <div class="pair">
    <Panel title="Parameters">
      <Facts label="Values" rows={describeParameters(run, page.config.site)} />
      {#if run.parameters.length === 0}<p class="quiet">None</p>{/if}
    </Panel>
    <Panel title="Record"><Facts label="Facts" rows={facts} /></Panel>
  </div>
  <RunChanges {page} {run} />
  {#if hasBegun}
    {#key id}
      {#if run.program}<ProgramRun {page} device={pathOf(run)} record={run} />{/if}
      <details class="card" bind:open={areSettingsOpen}>
        <summary>Code and settings at the start</summary>
        {#if areSettingsOpen}
          <Facts label="Code" rows={run.code ? [['Code', run.code]] : []} />
          <Settings {page} {id} />
        {/if}
      </details>
    {/key}
  {/if}
{/if}
{#if repeated}
  {const program = $derived(programOf(repeated))}
  {#if program}<RunForm {page} {program} run={repeated} onclose={closeForm} />{/if}
{/if}

<style>
  section {
    display: flex;
    flex-direction: column;
    gap: 8px;
    padding-top: 12px;
  }
  .note {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
  }
  .failed {
    border-color: var(--p1);
  }
  .note,
  th,
  td {
    overflow-wrap: anywhere;
  }
  .pair {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 300px), 1fr));
    gap: var(--gap);
  }
  summary {
    padding: 2px 0;
    font-weight: 600;
    cursor: pointer;
  }
</style>
