<!-- The form for typing a value. Enter never writes; it only opens the review. -->
<script lang="ts">
  import { parseEntry, warningOf } from '../../command/entry';
  import { edit, type Flow, isSafe, review } from '../../command/flow';
  import { RATE_UNITS, type RateUnit } from '../../command/ramp';
  import { formatUnit } from '../../format/number';
  import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { liveStep } from './live-step';
  import ReasonFields from './ReasonFields.svelte';

  interface Props {
    page: AppState;
    reading: TagReading;
    flow: Extract<Flow, { stage: 'editing' }>;
    /** Focus the input or the panel, after the focused button has been removed. */
    focusEntry: () => Promise<void>;
    keepFocus: () => Promise<void>;
  }
  let { page, reading, flow, focusEntry, keepFocus }: Props = $props();

  const idPrefix = $props.id();
  let fields = $state<ReasonFields>();

  const unit = $derived(formatUnit(reading.unit));
  const labels = $derived(Object.values(flow.labels));
  const canRamp = $derived(
    flow.kind === 'setpoint' && labels.length === 0 && !flow.type.startsWith('string'),
  );
  const entry = $derived(parseEntry(flow.text, flow.type, flow.labels));
  const step = $derived(
    entry.value && flow.kind !== 'action' ? liveStep(page, reading.tag, entry.value).delta : '',
  );
  const warning = $derived(
    entry.value && !isSafe(entry.value, flow.config)
      ? warningOf(entry.value, reading.limits, reading.unit)
      : '',
  );

  const set = (next: Flow | undefined) => page.commands.setFlow(reading.tag, next);

  async function onReview(event: SubmitEvent) {
    event.preventDefault();
    fields?.saveName();
    set(review(flow));
    await (page.commands.flows.get(reading.tag)?.stage === 'review' ? keepFocus() : focusEntry());
  }

  async function onDiscard() {
    set(undefined);
    await keepFocus();
  }
</script>

<form onsubmit={onReview} autocomplete="off">
  <label for="{idPrefix}-entry">{reading.parameters[0] ?? 'New value'}</label>
  <span class="entry">
    <input
      id="{idPrefix}-entry"
      data-entry
      list={labels.length > 0 ? `${idPrefix}-labels` : undefined}
      spellcheck="false"
      value={flow.text}
      aria-invalid={flow.problem !== ''}
      aria-describedby="{idPrefix}-notes"
      oninput={(event) => set(edit(flow, { text: event.currentTarget.value }))}
    />
    <span class="quiet">{unit}</span>
    <span class="step">{step && `step ${step}`}</span>
  </span>
  {#if canRamp}
    <label for="{idPrefix}-rate">Rate</label>
    <span class="entry">
      <input
        id="{idPrefix}-rate"
        inputmode="decimal"
        placeholder="optional"
        value={flow.rate}
        oninput={(event) => set(edit(flow, { rate: event.currentTarget.value }))}
      />
      <select
        aria-label="Per"
        value={flow.rateUnit}
        onchange={(event) => set(edit(flow, { rateUnit: event.currentTarget.value as RateUnit }))}
      >
        {#each Object.keys(RATE_UNITS) as per (per)}<option value={per}>{unit}/{per}</option>{/each}
      </select>
    </span>
  {/if}
  <ReasonFields
    {page}
    reason={flow.reason}
    onreason={(reason) => set(edit(flow, { reason }))}
    bind:this={fields}
  />
  <div id="{idPrefix}-notes" class="notes">
    {#if flow.problem}<p class="problem">{flow.problem}</p>{/if}
    {#if warning}<p class="warning">{warning}</p>{/if}
  </div>
  <div class="buttons">
    <button class="primary" type="submit">Review</button>
    <button type="button" onclick={onDiscard}>Discard</button>
  </div>
  <datalist id="{idPrefix}-labels">
    {#each labels as value (value)}<option {value}></option>{/each}
  </datalist>
</form>

<style>
  form {
    display: grid;
    grid-template-columns: 70px minmax(0, 1fr);
    align-items: center;
    gap: 6px 8px;
  }
  .entry {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 6px;
  }
  .entry input {
    width: 9em;
    text-align: right;
    font-weight: 600;
  }
  .entry input::placeholder {
    font-weight: 400;
  }
  .step {
    margin-left: auto;
    color: var(--ink2);
  }
  .notes:empty {
    display: none;
  }
  .notes,
  .buttons {
    grid-column: 1 / -1;
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: 8px;
    margin-top: 4px;
  }
  .problem,
  .warning {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
  }
</style>
