<!--
  Shelved, suppressed and out-of-service alarms, each with the user, the reason, the end time and a
  button that ends the state.
-->
<script lang="ts">
  import { describeAlarm, priorityOf } from '../../format/alarm';
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import { suppressionOf } from './describe';

  interface Props {
    page: AppState;
    alarms: readonly AlarmStatus[];
    isReadOnly: boolean;
    /** The text for an empty list. */
    none: string;
  }
  let { page, alarms, isReadOnly, none }: Props = $props();
</script>

<section class="card">
  {#if alarms.length === 0}<p>{none}</p>{/if}
  <ul>
    {#each alarms as alarm (alarm.alarm)}
      {const description = $derived(describeAlarm(alarm.alarm, page.config.site))}
      {const priority = $derived(priorityOf(alarm.priority))}
      {const { statusText, by, reason, op } = $derived(
        suppressionOf(alarm, page.site.ms, page.config.alarmOf(alarm.alarm)?.suppressWhen),
      )}
      {const pending = $derived(page.alarms.operations.get(alarm.alarm))}
      <li data-alarm={alarm.alarm}>
        {#if priority}<PriorityMark {priority} />{/if}
        <span class="name">
          <b>{description.displayName}</b>
          <span class="quiet">
            {description.source}{alarm.active ? ', active' : ', normal now'}
          </span>
        </span>
        <span>{statusText}</span>
        <span class="why">{by && `${by}: `}{reason}</span>
        {#if op && !isReadOnly}
          <GuardedButton
            {page}
            call={op.name === 'unshelve' ? 'UnshelveAlarm' : 'ReturnAlarmToService'}
            on={alarm.alarm}
            disabled={pending?.error === ''}
            onclick={() =>
              void page.alarms.act(op.name, alarm.alarm, {
                actor: page.operator.actor,
                reason: op.reason,
              })}
          >
            {op.text}
          </GuardedButton>
        {/if}
        {#if pending?.error}<span class="error" role="alert">{pending.error}</span>{/if}
      </li>
    {/each}
  </ul>
</section>

<style>
  li {
    display: grid;
    grid-template-columns: 28px minmax(0, 2fr) minmax(0, 1.5fr) minmax(0, 2fr) max-content;
    align-items: center;
    gap: 2px 12px;
    min-height: 36px;
    padding: 4px 0;
    border-bottom: 1px solid var(--track);
  }
  .why {
    overflow-wrap: anywhere;
  }
  li :global(button) {
    grid-column: 5;
  }
  .error {
    grid-column: 2 / -1;
    padding-left: 8px;
    border-left: 4px solid var(--p2);
  }
  @media (max-width: 899px) {
    li {
      grid-template-columns: 28px minmax(0, 1fr) max-content;
    }
    li > span {
      grid-column: 2;
    }
    li :global(button) {
      grid-column: 3;
      grid-row: 1 / 3;
    }
  }
</style>
