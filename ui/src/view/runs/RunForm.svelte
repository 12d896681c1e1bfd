<!--
  Starts or queues a run, or edits a queued one: one form for all parameters, and then one
  confirmation that shows them.
-->
<script lang="ts">
  import { Refusal } from '../../api/nodes';
  import { runsApi } from '../../api/runs';
  import { syntaxOf } from '../../command/argument-types';
  import { uuidV7 } from '../../command/uuid';
  import type { ProgramInfo, RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import PinnedNotes from '../logbook/PinnedNotes.svelte';
  import Check from '../parts/Check.svelte';
  import Facts from '../parts/Facts.svelte';
  import ParameterField from '../parts/ParameterField.svelte';
  import Review from '../parts/Review.svelte';
  import Dialog from './Dialog.svelte';
  import { runDifferences } from './run-conflict';
  import RunConflict from './RunConflict.svelte';
  import { describeLimits, describeParameters, fieldsOf, parseField, pathOf } from './runs';
  import StartSelection from './StartSelection.svelte';

  interface Props {
    page: AppState;
    program: ProgramInfo;
    /** The run whose values fill the form. */
    run?: RunRecord | undefined;
    /** Whether `run` is changed, instead of repeated. */
    isEdit?: boolean;
    /** Receives the run, unless the user has cancelled. */
    onclose: (saved?: RunRecord) => void;
  }
  let { page, program, run, isEdit = false, onclose }: Props = $props();

  const newId = () => uuidV7(page.timer.siteMs());

  // svelte-ignore state_referenced_locally (a refresh must not replace the user's input)
  const draft = $state({
    label: run?.label ?? '',
    fields: fieldsOf(program, run, page.config.site),
    isQueued: true,
  });
  let hasTried = $state(false);
  /**
   * What the confirmation does. It is fixed while the confirmation is open, so that the button does
   * what the user has read.
   */
  let verb = $state<'Start' | 'Queue' | 'Save'>();
  /**
   * It is kept until the site refuses it. A second click after a lost response therefore starts no
   * second run.
   */
  let requestId = $state(newId());
  let isSelected = $state(false);
  let saved: RunRecord | undefined;

  // A default that arrives late fills its field, unless the user has done so.
  $effect(() => {
    for (const latest of fieldsOf(program, run, page.config.site).filter(
      ({ isFilled }) => isFilled,
    )) {
      const field = draft.fields.find(
        ({ parameter, isFilled }) => !isFilled && parameter.name === latest.parameter.name,
      );
      if (field && !verb) Object.assign(field, { text: field.text || latest.text, isFilled: true });
    }
  });

  const path = $derived(pathOf(program));
  const entries = $derived(draft.fields.map((field) => ({ ...field, ...parseField(field) })));
  const parameters = $derived(
    entries.map(({ parameter: { name, unit }, value, isFixed }) => ({
      name,
      unit,
      value,
      isFixed,
    })),
  );
  const needsSelection = $derived(program.needsSelection && verb === 'Start');
  const title = $derived(isEdit ? `Edit run ${run?.id}` : `New run of ${program.program}`);

  /** The state of the edited run that the form is based on. The site refuses to save over another. */
  // svelte-ignore state_referenced_locally
  let seen = $state.raw(isEdit ? run : undefined);
  const latest = $derived(program.queue.find(({ id }) => id === seen?.id));
  const differences = $derived(
    seen && latest ? runDifferences(seen, latest, page.config.site) : [],
  );
  // A move in the queue is a new revision too, but it changes nothing that the form sends.
  $effect(() => {
    if (latest && differences.length === 0) seen = latest;
  });

  function acceptDifferences() {
    const theirs = fieldsOf(program, latest, page.config.site);
    for (const { name } of differences) {
      const [own, their] = [draft.fields, theirs].map((fields) =>
        fields.find(({ parameter }) => parameter.name === name),
      );
      if (own && their) Object.assign(own, their);
      if (name === '') draft.label = latest?.label ?? '';
    }
    [seen, verb] = [latest, undefined];
  }

  function review(event: SubmitEvent) {
    event.preventDefault();
    hasTried = true;
    if (entries.some(({ problem, isFixed }) => problem && !isFixed)) return;
    verb = isEdit
      ? 'Save'
      : program.current || (program.pauseCause && program.queue.length > 0 && draft.isQueued)
        ? 'Queue'
        : 'Start';
  }

  async function send(_: string, reason: string) {
    const given = parameters.flatMap(({ name, value, isFixed }) =>
      value && !isFixed ? [{ name, value }] : [],
    );
    const request = {
      requestId,
      label: draft.label.trim(),
      parameters: given,
      actor: page.operator.actor,
      reason,
    };
    const api = runsApi(page.client);
    try {
      const sent =
        run && isEdit
          ? api.edit({ ...request, id: run.id, expectedRevision: seen?.revision ?? 0n })
          : api.start({ ...request, program: path, queue: verb === 'Queue' });
      saved = (await sent).run;
    } catch (error) {
      if (error instanceof Refusal && error.status < 500) requestId = newId();
      throw error;
    }
  }
</script>

<Dialog label={title} onclose={() => onclose()}>
  {#if latest && differences.length > 0}
    <RunConflict user={latest.editedBy} {differences} onaccept={acceptDifferences} />
  {/if}
  {#if verb}
    <Review
      {page}
      title={verb === 'Save' ? `Save run ${run?.id}` : `${verb} ${program.program}`}
      call={isEdit ? 'EditRun' : 'StartRun'}
      on={path}
      canConfirm={(!needsSelection || isSelected) && differences.length === 0}
      cancelText="Back"
      {send}
      onclose={() => (saved ? onclose(saved) : (verb = undefined))}
    >
      <div class="stack">
        <Facts
          label="Parameters"
          rows={[
            ...(draft.label.trim() ? [['Label', draft.label.trim()] as const] : []),
            ...describeParameters({ program: program.program, parameters }, page.config.site),
          ]}
        />
        {#if verb === 'Start'}<p class="quiet">
            It starts at once, and continues if you close this page.
          </p>
        {:else if verb === 'Queue'}<p class="quiet">
            It starts by itself after the runs before it, unless the queue is paused.
          </p>{/if}
        <PinnedNotes {page} tag="{path}/running" />
        {#if needsSelection}<StartSelection
            {page}
            tag="{path}/running"
            id={requestId}
            bind:isSelected
          />{/if}
      </div>
    </Review>
  {:else}
    <form class="card stack" autocomplete="off" onsubmit={review}>
      <div>
        <h2>{title}</h2>
        {#if program.description}<p class="quiet">{program.description}</p>{/if}
      </div>
      <label class="form-field">
        Label <input bind:value={draft.label} placeholder="optional, such as the sample" />
      </label>
      {#each draft.fields as field, index (field.parameter.name)}
        {const { parameter, choices, isFixed } = $derived(field)}
        {const limits = $derived(choices.length > 0 ? '' : describeLimits(parameter))}
        <ParameterField
          title={field.title}
          unit={parameter.unit}
          text={field.text}
          {choices}
          description={isFixed
            ? 'This tag needs a selection. Set it on the device’s page.'
            : parameter.description}
          hint={parameter.isDuration ? syntaxOf('duration') : limits}
          problem={(hasTried && !isFixed && entries[index]?.problem) || ''}
          disabled={isFixed}
          oninput={(text) => (field.text = text)}
        />
      {/each}
      {#if !isEdit && !program.current && program.pauseCause && program.queue.length > 0}
        <Check
          text="Wait in the paused queue"
          checked={draft.isQueued}
          onchange={(checked) => (draft.isQueued = checked)}
        />
      {/if}
      <div class="toolbar">
        <button class="primary" type="submit">Review</button>
        <button type="button" onclick={() => onclose()}>Cancel</button>
      </div>
    </form>
  {/if}
</Dialog>

<style>
  .stack {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 8px;
  }
</style>
