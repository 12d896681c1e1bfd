<!--
  The commands that were reviewed in this tab but not sent. They can be confirmed together with one
  reason, and their outcomes are shown here.
-->
<script lang="ts">
  import { formatSetpoint, warningOf } from '../../command/entry';
  import { type Flow, hasConflict, isSafe, needsSelection } from '../../command/flow';
  import { describeEnd, isEndedByUser, nameOfCommand } from '../../command/progress';
  import { readbackTagOf } from '../../command/step';
  import { formatUnit } from '../../format/number';
  import type { AppState } from '../../state/page.svelte';
  import PinnedNotes from '../logbook/PinnedNotes.svelte';
  import Link from '../parts/Link.svelte';
  import Panel from '../parts/Panel.svelte';
  import Path from '../parts/Path.svelte';
  import { canOperate } from '../parts/phone';
  import { liveStep } from '../setpoint/live-step';
  import ReasonFields from '../setpoint/ReasonFields.svelte';
  import { noticesOfTag } from '../tags/reading';

  let { page }: { page: AppState } = $props();

  let fields = $state<ReasonFields>();
  let reason = $state('');
  /** The tags of the last batch that was confirmed. */
  let confirmed = $state.raw<readonly string[]>([]);
  let isSending = $state(false);

  const flows = $derived([...page.commands.flows.values()]);
  const drafts = $derived(flows.flatMap((flow) => (flow.stage === 'review' ? [flow] : [])));
  const sent = $derived(
    flows.flatMap((flow) => (flow.stage === 'sent' && confirmed.includes(flow.tag) ? [flow] : [])),
  );
  /** Tags that need select before operate must be confirmed individually. */
  const ready = $derived(drafts.filter((flow) => !needsSelection(flow)));

  // Each step starts from the device's reading, which this page would otherwise not receive.
  $effect(() => {
    const tags = drafts.flatMap(({ tag }) => [tag, readbackTagOf(tag, page.config.tagOf(tag))]);
    return tags.length > 0 ? page.tags.subscribe([...new Set(tags)]) : undefined;
  });

  const unitOf = (tag: string) => page.tags.readingOf(tag)?.unit ?? '';

  /** Returns a warning about a draft, as far as the UI can tell. The site makes the decision. */
  function warningFor(flow: Extract<Flow, { stage: 'review' }>): string {
    const reading = page.tags.snapshots >= 0 ? page.tags.readingOf(flow.tag) : undefined;
    if (needsSelection(flow)) return 'must be selected on its device page';
    if (flow.error) return `${flow.error.message} ${flow.error.remedy}`;
    if (!reading) return '';
    if (flow.kind !== 'action' && hasConflict(flow, reading))
      return `was changed by ${reading.setpoint?.actor || 'another user'}: the site will refuse it`;

    const ofLimits = isSafe(flow.value, flow.config)
      ? ''
      : warningOf(flow.value, reading.limits, reading.unit);
    return [ofLimits, ...noticesOfTag(reading)].join(' ').trim();
  }

  function outcomeOf({ command, error }: Extract<Flow, { stage: 'sent' }>): string {
    if (command && isEndedByUser(command)) return describeEnd(command);

    const { code, message } = error ?? command?.error ?? { code: '', message: '' };
    return `${command ? nameOfCommand(command) : error ? '' : 'requested'} ${code} ${message}`.trim();
  }

  function hasFailed({ command, error }: Extract<Flow, { stage: 'sent' }>): boolean {
    if (command && isEndedByUser(command)) return false;
    return (error ?? command?.error) !== undefined;
  }

  async function confirm() {
    fields?.saveName();
    confirmed = ready.map(({ tag }) => tag);
    isSending = true;
    await page.commands.sendAll(confirmed, page.operator.actor, reason.trim());
    isSending = false;
    reason = '';
  }
</script>

{#if drafts.length + sent.length > 0 && canOperate(page)}
  <Panel title={drafts.length > 0 ? 'Reviewed, not sent' : 'Sent together'}>
    <ol>
      {#each sent as flow (flow.tag)}
        <li>
          <Link {page} to={{ page: 'devices', subject: flow.tag }}><Path path={flow.tag} /></Link>
          <b>
            {flow.kind === 'action'
              ? 'call'
              : `${formatSetpoint(flow.request.value, page.config.tagOf(flow.tag)?.labels)} ${formatUnit(unitOf(flow.tag))}`}
          </b>
          <span role="status" class={{ warning: hasFailed(flow) }}>{outcomeOf(flow)}</span>
        </li>
      {/each}
      {#each drafts as flow (flow.tag)}
        {const warning = $derived(warningFor(flow))}
        {const { fromText, delta } = $derived(liveStep(page, flow.tag, flow.value))}
        <li>
          <Link {page} to={{ page: 'devices', subject: flow.tag }}><Path path={flow.tag} /></Link>
          <span>
            {#if flow.kind === 'action'}<b>call</b>{:else}
              {fromText} →
              <b>{formatSetpoint(flow.value, flow.labels)} {formatUnit(unitOf(flow.tag))}</b>
              {#if delta}<span class="quiet">({delta})</span>{/if}
            {/if}
          </span>
          <span class={{ warning }}>{warning}</span>
          <button disabled={isSending} onclick={() => page.commands.setFlow(flow.tag, undefined)}>
            Discard
          </button>
        </li>
      {/each}
    </ol>
    {#if ready.length > 0}
      <PinnedNotes {page} tags={ready.map(({ tag }) => tag)} />
      <div class="all">
        <ReasonFields {page} {reason} onreason={(text) => (reason = text)} bind:this={fields} />
        <p class="quiet">
          {ready.length > 1
            ? 'They are sent in this order. If one is refused or times out, the rest stay here.'
            : ''}
        </p>
        <button class="primary" disabled={isSending} onclick={confirm}>
          Confirm {ready.length === 1 ? 'it' : `all ${ready.length}`}
        </button>
      </div>
    {/if}
  </Panel>
{/if}

<style>
  li {
    display: grid;
    grid-template-columns: minmax(0, 5fr) minmax(0, 4fr) minmax(0, 5fr) 84px;
    align-items: center;
    gap: 2px 12px;
    min-height: 32px;
    border-top: 1px solid var(--track);
    overflow-wrap: anywhere;
  }
  li :global(a) {
    text-decoration: none;
  }
  .warning {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
  }
  .all {
    display: grid;
    grid-template-columns: 70px minmax(0, 360px);
    align-items: center;
    gap: 6px 8px;
  }
  .all p,
  .all button {
    grid-column: 1 / -1;
    justify-self: start;
  }
  @media (max-width: 699px) {
    li {
      grid-template-columns: minmax(0, 1fr);
      padding: 6px 0;
    }
  }
</style>
