<!--
  The controls for one tag. It shows any blockers before the user types, then the draft, its review
  and its outcome. The parent supplies the content above and below.
-->
<script lang="ts">
  import { type Snippet, tick } from 'svelte';
  import { ANYWHERE } from '../../access/permissions';
  import { formatSetpoint, isWritable } from '../../command/entry';
  import {
    back,
    editable,
    kindOf,
    canStart,
    canStartSafe,
    needsSelection,
    selectedMs,
  } from '../../command/flow';
  import { isPending } from '../../command/progress';
  import { isRampActive } from '../../command/ramp';
  import { readbackTagOf } from '../../command/step';
  import { formatUnit } from '../../format/number';
  import { Query } from '../../state/query.svelte';
  import type { AppState } from '../../state/page.svelte';
  import { actionOf, SETPOINT } from '../keys';
  import PinnedNotes from '../logbook/PinnedNotes.svelte';
  import { canOperate, phone } from '../parts/phone';
  import { noticesOfTag } from '../tags/reading';
  import ActionStatus from './ActionStatus.svelte';
  import ArgumentsForm from './ArgumentsForm.svelte';
  import Countersign from './Countersign.svelte';
  import Blockers from './Blockers.svelte';
  import { measuredValue } from './live-step';
  import RampProgress from './RampProgress.svelte';
  import Review from './Review.svelte';
  import SetpointForm from './SetpointForm.svelte';
  import SetpointProgress from './SetpointProgress.svelte';
  import StopButton from './StopButton.svelte';
  import Switch from './Switch.svelte';

  interface Props {
    page: AppState;
    tag: string;
    label: string;
    above: Snippet;
    below?: Snippet;
    /** Whether the buttons go beside the content above, if there is room. */
    compact?: boolean;
    /** Called to move the focus back to where the operator came from. The panel stays open. */
    onleave?: () => void;
  }
  let { page, tag, label, above, below, compact = false, onleave = () => {} }: Props = $props();

  /**
   * Polling interval for blockers, in ms. They are also reloaded when the leader pushes a relevant
   * audit entry.
   */
  const EXPLAIN_MS = 5_000;

  let panel = $state<HTMLElement>();
  let reviewPanel = $state<Review>();

  const reading = $derived(page.tags.snapshots >= 0 ? page.tags.readingOf(tag) : undefined);
  const config = $derived(page.config.tagOf(tag));
  const kind = $derived(kindOf(reading?.type ?? '', config));
  const hasArguments = $derived(
    reading?.type !== 'bool' ||
      !!config?.action?.needsValue ||
      reading.parameters.length + reading.signature.length > 0,
  );
  /** Whether the value is typed. Otherwise it is chosen with a button, or fixed. */
  const needsInput = $derived(kind === 'setpoint' || (kind === 'action' && hasArguments));
  const flow = $derived(page.commands.flows.get(tag));
  const isCheckpoint = $derived(page.config.isCheckpoint(tag));
  const isOperable = $derived(
    reading !== undefined && isWritable(reading) && !isCheckpoint && canOperate(page),
  );
  /** The call of an action that is running, or else the last one. Another user may have sent it. */
  const call = $derived.by(() => {
    if (kind !== 'action' || page.replayMs !== undefined) return undefined;
    const own = flow?.stage === 'sent' && flow.command ? [flow.command] : [];
    const calls = (
      config?.action?.timeoutMs ? page.commands.longActions : page.commands.latest
    ).filter((command) => command.tag === tag);
    return calls.findLast(isPending) ?? (flow ? own[0] : calls[0]);
  });
  const isRamping = $derived(isRampActive(reading?.ramp));
  const hasDraft = $derived(flow?.stage === 'editing' || flow?.stage === 'review');
  /**
   * Whether the device has lost the value of this tab's command, whose steps end with "Verified".
   */
  const isLost = $derived(
    flow?.stage === 'sent' &&
      reading?.setpoint?.lost &&
      reading.setpoint.commandId === flow.request.id,
  );

  // These are separate derived values so that the query is kept when the list is rebuilt with the
  // same tag.
  const stableTag = $derived(tag);
  const actor = $derived(page.operator.actor);
  const selectedUntilMs = $derived(flow?.stage === 'review' && flow.selection?.untilMs);
  const explanation = $derived.by(() => {
    void [stableTag, actor];
    return new Query(
      () => page.client.operations.explain(stableTag, actor),
      page.timer,
      EXPLAIN_MS,
    );
  });
  $effect(() => {
    void [page.log.lastControlEntry, selectedUntilMs];
    return isOperable ? explanation.start() : undefined;
  });

  const isStoppable = $derived(
    !!(config?.stop || config?.action?.timeoutMs || explanation.data?.stopAction),
  );

  // The pinned notes must be loaded before the review opens.
  $effect(() => (isOperable ? page.notes.watchPinned() : undefined));

  /** The current selection, if the tag needs two users. */
  const twoPersonSelection = $derived(
    explanation.data?.twoPerson && page.site.ms < (explanation.data.selection?.untilUnixMs ?? 0)
      ? explanation.data.selection
      : undefined,
  );
  const denial = $derived(page.access.denial(kind === 'action' ? 'RunAction' : 'SetSetpoint', tag));
  const isRefused = $derived(explanation.data?.refused === true || !!denial);
  const isLive = $derived(page.site.link.phase === 'live');
  const isEnabled = $derived(
    isLive && !isRefused && reading !== undefined && canStart(reading, flow),
  );
  /**
   * The safe value and a safe action pass interlocks, holds and control locks, even if the user's
   * grant is for another scope.
   */
  const offersSafe = $derived(isRefused && isLive && reading && canStartSafe(reading, flow));
  const safe = $derived(offersSafe && kind !== 'action' ? config?.safe : undefined);
  const switchState = $derived.by(() => {
    void page.site.ms;
    return isLive ? formatSetpoint(readback()) : '';
  });
  const oppositeState = $derived(
    (['on', 'off'].includes(switchState)
      ? switchState
      : formatSetpoint(reading?.setpoint?.value)) === 'on'
      ? 'off'
      : 'on',
  );

  const readback = () => measuredValue(page, tag);
  const readbackTag = $derived(readbackTagOf(tag, config));
  $effect(() => (hasDraft && readbackTag !== tag ? page.tags.subscribe([readbackTag]) : undefined));

  const hasBlockers = $derived(
    (reading !== undefined && noticesOfTag(reading).length > 0) ||
      (explanation.data?.reasons ?? []).some(({ weight }) => weight !== 'tells'),
  );

  /** Focuses the input or the default button, once it is rendered. */
  export async function focusEntry(): Promise<void> {
    await tick();
    const entry = panel?.querySelector<HTMLElement>('[data-entry]:not([disabled])');
    (entry ?? panel)?.focus();
    if (entry instanceof HTMLInputElement) entry.select();
  }

  /** Starts a draft if the tag accepts one. */
  export async function start(): Promise<void> {
    if (isOperable && reading && needsInput && !isRefused)
      page.commands.startDraft(reading, readback());
    await focusEntry();
  }

  /** Goes straight to review, for values that need no typing. */
  async function propose(text?: string) {
    if (reading) page.commands.propose(reading, readback(), text);
    await keepFocus();
  }

  async function proposeSafe(text?: string) {
    if (reading) page.commands.proposeSafe(reading, readback(), text);
    await keepFocus();
  }

  /** Focuses the panel, so that its keys keep working after the focused button is removed. */
  async function keepFocus() {
    await tick();
    panel?.focus();
  }

  async function confirm() {
    if (flow?.stage !== 'review') return;
    const isSelected = !needsSelection(flow) || selectedMs(flow, page.site.live()) > 0;
    if (isSelected) void page.commands.send(tag, page.operator.actor);
    else void page.commands.select(tag, page.operator.actor);
    await keepFocus();
  }

  async function onBack() {
    if (flow) page.commands.setFlow(tag, needsInput ? back(flow) : undefined);
    await focusEntry();
  }

  function onKey(event: KeyboardEvent) {
    const action = actionOf(event, SETPOINT);
    if (action === 'back') {
      if (flow?.stage === 'review') void onBack();
      else onleave();
    } else if (action === 'confirm' && reviewPanel) reviewPanel.confirm();
    else if (action === 'go on' && event.target === panel && (!flow || flow.stage === 'sent'))
      void start();
    else return;
    event.preventDefault();
  }
</script>

{#snippet blockers()}
  {#if reading}<Blockers
      {page}
      {reading}
      reasons={explanation.data?.reasons ?? []}
      onchange={explanation.start}
    />{/if}
{/snippet}

{#snippet choices()}
  <div class="buttons" title={denial}>
    {#if kind === 'switch'}
      <Switch
        labels={reading?.labels ?? {}}
        current={switchState}
        suggested={oppositeState}
        disabled={!isEnabled}
        onchoose={propose}
      />
    {:else if !needsInput}
      <button class="primary" disabled={!isEnabled} data-entry onclick={() => propose()}>
        Call
      </button>
    {:else}
      <button class="primary" disabled={!isEnabled} onclick={start}>
        {kind === 'action' ? 'Call …' : isRamping ? 'New target …' : flow ? 'Set again' : 'Set …'}
      </button>
    {/if}
    {#if offersSafe && config?.action?.safe && !page.access.denial('RunAction', ANYWHERE)}
      <button onclick={() => proposeSafe()}>Call the safe action</button>
    {/if}
    {#if safe && !page.access.denial('SetSetpoint', ANYWHERE)}
      <button onclick={() => proposeSafe(editable(safe))}>
        To the safe value, {formatSetpoint(safe, reading?.labels)}
        {formatUnit(reading?.unit ?? '')}
      </button>
    {/if}
  </div>
{/snippet}

<!-- svelte-ignore a11y_no_noninteractive_element_interactions (keys bubble here from the fields within) -->
<section
  class={['card', { compact }]}
  aria-label={label}
  tabindex="-1"
  bind:this={panel}
  onkeydown={onKey}
>
  {@render above()}
  {#if reading && isOperable}
    {#if denial}<p class="quiet" data-testid="lack">{denial}</p>{/if}
    <!-- A countersignature and the release of a hold also approve a write. -->
    {#if flow?.stage !== 'review' && (twoPersonSelection || reading.hold)}<PinnedNotes
        {page}
        {tag}
      />{/if}
    {#if flow?.stage !== 'review'}{@render blockers()}{/if}
    {#if isRamping}<RampProgress {page} {reading} beside={hasDraft ? undefined : choices} />{/if}
    {#if flow?.stage === 'editing' && flow.argumentTexts.size > 0}
      <ArgumentsForm {page} {reading} {flow} {keepFocus} />
    {:else if flow?.stage === 'editing'}
      <SetpointForm {page} {reading} {flow} {focusEntry} {keepFocus} />
    {:else if flow?.stage === 'review'}
      <Review
        {page}
        {reading}
        {flow}
        needsCountersign={explanation.data?.twoPerson === true &&
          !twoPersonSelection?.countersignedBy}
        {blockers}
        {hasBlockers}
        onconfirm={confirm}
        onback={onBack}
        {focusEntry}
        bind:this={reviewPanel}
      />
    {:else}
      {#if flow && !isRamping && !isLost}<SetpointProgress
          {flow}
          labels={reading?.labels}
          hasInternals={page.operator.hasInternals}
        />{/if}
      {#if call}<ActionStatus {page} command={call} />{/if}
      {#if !isRamping && (!flow || flow.finished)}{@render choices()}{/if}
    {/if}
    {#if isStoppable && !isRamping}<div class="buttons"><StopButton {page} {tag} /></div>{/if}
    {#if twoPersonSelection}<Countersign
        {page}
        {reading}
        selection={twoPersonSelection}
        ondone={explanation.start}
      />{/if}
  {:else if reading && isWritable(reading) && !isCheckpoint && phone.current && page.isOperable}
    {#if call}<ActionStatus {page} command={call} />{/if}
    {#if isRamping}<RampProgress {page} {reading} />
    {:else if isStoppable}<div class="buttons"><StopButton {page} {tag} /></div>{/if}
    <p class="quiet">
      Read-only on a phone, unless the site file has <code>phone_writes = true</code>.
    </p>
  {/if}
  {@render below?.()}
</section>

<style>
  section {
    display: flex;
    flex-direction: column;
    gap: 8px;
    flex: none;
  }
  .compact {
    flex-flow: row wrap;
    align-items: center;
  }
  .compact > :global(:not(:first-child)) {
    flex: 1 0 100%;
  }
  .compact > .buttons {
    flex: none;
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: 8px;
  }
</style>
