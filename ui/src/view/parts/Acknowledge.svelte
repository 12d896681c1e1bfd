<!--
  Buttons that acknowledge the displayed occurrence of an alarm, with or without a comment.
  Afterwards, the user's name is shown.
-->
<script lang="ts">
  import { responsePathsOf } from '../../data/alarm-target';
  import { formatClock } from '../../format/time';
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import AcknowledgeDialog from './AcknowledgeDialog.svelte';
  import GuardedButton from './GuardedButton.svelte';
  import Icon from './Icon.svelte';

  interface Props {
    page: AppState;
    alarm: AlarmStatus;
    /** The comment, if the parent has a field for it. */
    comment?: string;
    /** Show only the button. The parent then displays any error. */
    isCompact?: boolean;
  }
  let { page, alarm, comment, isCompact = false }: Props = $props();

  /** The alarm for which the dialog is open. It stays the same when `alarm` changes. */
  let commented = $state.raw<AlarmStatus>();

  const op = $derived(page.alarms.operations.get(alarm.alarm));
  const isPending = $derived(op !== undefined && op.error === '');
  /** The last comment by the user who acknowledged it. */
  const savedComment = $derived(
    alarm.comments.findLast(({ by }) => by === alarm.acknowledgedBy)?.text,
  );
  const acknowledgedAt = $derived(
    alarm.acknowledgedUnixNs === undefined
      ? ''
      : formatClock(Number(alarm.acknowledgedUnixNs / 1_000_000n)).slice(0, 5),
  );

  function acknowledge() {
    if (page.config.needsComment(alarm.alarm) && !comment?.trim()) commented = alarm;
    else void page.alarms.acknowledge(alarm, page.operator.actor, comment);
  }
</script>

{#if alarm.acknowledged}
  <span class="quiet">
    {alarm.acknowledgedBy ? `by ${alarm.acknowledgedBy} ${acknowledgedAt}` : acknowledgedAt}
  </span>
  {#if savedComment && !isCompact}<span class="remark" title={savedComment}>
      “{savedComment}”
    </span>{/if}
{:else if !page.isOperable}
  <span class="quiet unseen">not yet</span>
{:else}
  <span class="action">
    {#if op?.error && !isCompact && !commented}<span class="error" role="alert">
        {op.error}
      </span>{/if}
    <GuardedButton
      {page}
      call="AcknowledgeAlarm"
      on={responsePathsOf(alarm)}
      target="{alarm.alarm}#{alarm.occurrence}"
      disabled={isPending}
      onclick={acknowledge}
    >
      Acknowledge
    </GuardedButton>
    {#if comment === undefined && !page.access.denial('AcknowledgeAlarm', responsePathsOf(alarm))}
      <button title="With a comment" disabled={isPending} onclick={() => (commented = alarm)}>
        <Icon name="note" /><span class="sr-only">With a comment</span>
      </button>
    {/if}
  </span>
{/if}
{#if commented}<AcknowledgeDialog
    {page}
    alarm={commented}
    onclose={() => (commented = undefined)}
  />{/if}

<style>
  .action {
    display: inline-flex;
    align-items: center;
    gap: 4px;
  }
  .action:has(.error) {
    flex-wrap: wrap;
    max-width: 22em;
  }
  .remark {
    display: inline-block;
    max-width: 14em;
    overflow: hidden;
    text-overflow: ellipsis;
    vertical-align: bottom;
    white-space: nowrap;
  }
  @media (max-width: 699px) {
    .remark {
      display: none;
    }
    /* Cards have no column heading. */
    .unseen::after {
      content: ' seen';
    }
  }
  .error {
    flex-basis: 100%;
    white-space: normal;
    padding-left: 8px;
    border-left: 4px solid var(--p2);
  }
</style>
