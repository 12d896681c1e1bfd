<!-- The review of a value before it is written. Only Confirm writes. -->
<script lang="ts">
  import { type Snippet, untrack } from 'svelte';
  import { argumentFields } from '../../command/argument-fields';
  import { formatSetpoint, warningOf, describeOrigin } from '../../command/entry';
  import {
    begin,
    edit,
    type Flow,
    hasConflict,
    isSafe,
    isSelecting,
    needsSelection,
    review,
    selectedMs,
    requestedRate,
  } from '../../command/flow';
  import { describeSpeedUp, formatRate, rampDurationMs } from '../../command/ramp';
  import { highestRate, rampWrites, SHORT_RAMP_WRITES_MAX } from '../../command/ramp-plan';
  import { confirmText } from '../../command/switch';
  import { numberOf } from '../../data/store';
  import { titleOf } from '../../format/alarm';
  import { formatUnit } from '../../format/number';
  import { formatDuration } from '../../format/time';
  import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import PinnedNotes from '../logbook/PinnedNotes.svelte';
  import Facts from '../parts/Facts.svelte';
  import Link from '../parts/Link.svelte';
  import { liveStep, measuredValue } from './live-step';
  import ReasonFields from './ReasonFields.svelte';

  interface Props {
    page: AppState;
    reading: TagReading;
    flow: Extract<Flow, { stage: 'review' }>;
    /** Whether a countersignature is still missing. */
    needsCountersign: boolean;
    /** The tag's notices, and the conditions that block or delay the write. */
    blockers: Snippet;
    hasBlockers: boolean;
    onconfirm: () => void;
    onback: () => void;
    focusEntry: () => Promise<void>;
  }
  let {
    page,
    reading,
    flow,
    needsCountersign,
    blockers,
    hasBlockers,
    onconfirm,
    onback,
    focusEntry,
  }: Props = $props();

  let fields = $state<ReasonFields>();

  const unit = $derived(formatUnit(reading.unit));
  const step = $derived(liveStep(page, reading.tag, flow.value));
  /**
   * A takeover adds blockers at any moment, which must not move Confirm. A lost setpoint changes
   * what Confirm does, so it always stands above.
   */
  const hadBlockers = untrack(() => hasBlockers);
  const areBlockersAbove = $derived(hadBlockers || !!reading.setpoint?.lost);
  const isToSafe = $derived(isSafe(flow.value, flow.config));
  const warning = $derived(isToSafe ? '' : warningOf(flow.value, reading.limits, reading.unit));
  const isConflict = $derived(flow.kind !== 'action' && hasConflict(flow, reading));
  const offline = $derived(page.site.link.phase !== 'live');
  const [segment, device = '', name] = $derived(reading.tag.split('/'));

  const config = $derived(page.config.tagOf(reading.tag));
  const rateMax = $derived(
    flow.kind === 'setpoint' && config ? highestRate(config, flow.value) : undefined,
  );
  const requested = $derived(requestedRate(flow));
  const rate = $derived(
    requested === undefined ? rateMax : Math.min(requested, rateMax ?? Infinity),
  );
  const speedUp = $derived(describeSpeedUp(flow.rampRatePerS, rate, reading.unit));
  const origin = $derived(reading.setpoint ? describeOrigin(reading.setpoint, page.site.ms) : '');
  /** A conflict must not add, remove or rewrap this line, because that would move Confirm. */
  let shownOrigin = $state('');
  $effect.pre(() => {
    if (!isConflict) shownOrigin = origin;
  });
  const from = $derived(numberOf(step.from));
  const durationMs = $derived(
    rate === undefined ? NaN : rampDurationMs(from, numberOf(flow.value), rate),
  );
  const writes = $derived.by(() => {
    if (!config || rate === undefined) return NaN;

    const pollMs = Number(page.config.site?.devices[device]?.pollMs);
    return rampWrites(config, pollMs, { from, target: flow.value, ratePerS: rate });
  });
  const leftMs = $derived(selectedMs(flow, page.site.ms));
  const otherDrafts = $derived(
    [...page.commands.flows.values()].filter(
      ({ stage, tag }) => stage === 'review' && tag !== reading.tag,
    ).length,
  );
  const mustSelect = $derived(needsSelection(flow) && leftMs === 0);
  const isBlocked = $derived(needsCountersign && leftMs > 0);
  const confirmation = $derived.by(() => {
    if (mustSelect) return 'Select';
    if (flow.kind !== 'switch') return 'Confirm';
    const state = numberOf(flow.value) ? 'on' : 'off';
    return confirmText(state, reading.labels, titleOf(reading.tag, page.config.site));
  });

  /** Sends the command, or selects the tag first if that is required. */
  export function confirm(): void {
    if (isBlocked) return;
    fields?.saveName();
    onconfirm();
  }

  async function restart() {
    const fresh = begin(reading, measuredValue(page, reading.tag), flow.config);
    const draft = edit(fresh, {
      text: flow.text,
      reason: flow.reason,
      ...(flow.isRateInherited ? {} : { rate: flow.rate, rateUnit: flow.rateUnit }),
    });
    page.commands.setFlow(reading.tag, flow.kind === 'switch' ? review(draft) : draft);
    await focusEntry();
  }
</script>

<div class="review" role="group" aria-label="Review">
  <p class="change">
    <span data-testid="review">
      {#if flow.kind === 'action'}
        Call <b>{reading.display?.title || name}</b>{flow.argumentTexts.size > 0 ||
        (reading.type === 'bool' && !flow.config?.action?.needsValue)
          ? ''
          : ` with ${formatSetpoint(flow.value, reading.labels)} ${unit}`.trimEnd()}
      {:else}
        {step.fromText} →
        <b>
          {`${formatSetpoint(flow.value, reading.labels)} ${unit}`.trim()}
        </b>{#if step.delta}{' '}<span class="quiet">({step.delta})</span>{/if}
      {/if}
    </span>
    {#if page.operator.hasInternals}
      <span class="quiet owner">{segment} on {reading.owner || 'its next owner'}</span>
    {/if}
  </p>
  <Facts
    label="Arguments"
    rows={argumentFields(reading, flow).flatMap(({ title, sent }) =>
      sent ? [[title, sent] as const] : [],
    )}
  />
  {#if step.isAssumed && flow.kind !== 'action'}
    <p class="quiet">This tag cannot be read, so the step starts from its last setpoint.</p>
  {/if}
  {#if rate !== undefined}
    <p class="quiet">
      Ramps at {formatRate(rate, reading.unit, requested ? flow.rateUnit : undefined)}{Number.isNaN(
        durationMs,
      )
        ? ''
        : `, for ${formatDuration(durationMs)}`}.
      {#if requested && rate < requested}This is the tag’s highest rate.{/if}
    </p>
  {/if}
  {#if speedUp}<p class="warning" data-testid="speed-up">{speedUp}</p>{/if}
  {#if writes > SHORT_RAMP_WRITES_MAX}
    <p class="quiet" data-testid="ramp-writes">
      This takes about {writes} writes.
      {#if !isToSafe}If they wear out the device’s memory, lengthen the tag’s ramp_interval.{/if}
    </p>
  {/if}
  {#if shownOrigin}<p class={['quiet', { outdated: isConflict }]} data-testid="origin">
      Last set {shownOrigin}
    </p>{/if}
  {#if flow.kind === 'setpoint'}
    <p class="quiet">{flow.reason ? `Reason: ${flow.reason}` : 'No reason given.'}</p>
  {:else}
    <div class="who">
      <ReasonFields
        {page}
        reason={flow.reason}
        onreason={(reason) => page.commands.setFlow(reading.tag, edit(flow, { reason }))}
        bind:this={fields}
      />
    </div>
  {/if}
  <PinnedNotes {page} tag={reading.tag} />
  {#if warning}<p class="warning">{warning}</p>{/if}
  {#if areBlockersAbove}{@render blockers()}{/if}
  {#if needsSelection(flow)}
    <p data-testid="selection">
      {#if mustSelect}Select it first: this blocks other writers and announces the value to the
        site.
      {:else}<b>Selected for {Math.ceil(leftMs / 1_000)} s.</b> Check it, then confirm.{/if}
    </p>
  {/if}
  <div class="buttons">
    <button
      class="primary"
      data-testid="confirm"
      disabled={isBlocked || isSelecting(flow)}
      onclick={confirm}
    >
      {confirmation} <span class="key">Ctrl+Enter</span>
    </button>
    {#if isConflict}<button onclick={restart}>Start from the current value</button>{/if}
    <button onclick={onback}>Back</button>
    {#if otherDrafts > 0}<Link {page} to={{ page: 'commands' }} class="button">
        With {otherDrafts} more …
      </Link>{/if}
  </div>
  <!--
    These can appear at any moment. They are below the buttons, so that they do not move them.
  -->
  {#if isConflict}
    <p class="warning" role="alert">
      The setpoint changed while you were typing: it is {formatSetpoint(
        reading.setpoint?.value,
        reading.labels,
      )}
      {unit}{origin && `, set ${origin}`}. The site will refuse this.
    </p>
  {/if}
  {#if !areBlockersAbove}{@render blockers()}{/if}
  {#if flow.error}<p class="warning" role="alert">
      {flow.error.code}
      {flow.error.message}
      {flow.error.remedy}
    </p>{/if}
  {#if offline && !flow.error}<p class="warning">There is no leader to accept it.</p>{/if}
</div>

<style>
  .review {
    display: flex;
    flex-direction: column;
    gap: 6px;
    padding: 8px 10px;
    background: var(--bg);
    border: 1px solid var(--line);
  }
  .change [data-testid] {
    font-size: 15px;
  }
  .owner {
    display: block;
  }
  .outdated {
    visibility: hidden;
  }
  .who {
    display: grid;
    grid-template-columns: 70px minmax(0, 1fr);
    align-items: center;
    gap: 6px 8px;
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: 8px;
    margin-top: 4px;
  }
  .primary {
    white-space: normal;
  }
  .warning {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
    overflow-wrap: anywhere;
  }
  .key {
    font-size: 11px;
    margin-left: 4px;
  }
</style>
