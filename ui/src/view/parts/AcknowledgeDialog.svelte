<!-- Asks for a comment, and acknowledges the alarm as it was when the dialog opened. -->
<script lang="ts">
  import { describeLiveAlarm, guidanceOf } from '../../format/alarm';
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import ReasonFields from '../setpoint/ReasonFields.svelte';

  let { page, alarm, onclose }: { page: AppState; alarm: AlarmStatus; onclose: () => void } =
    $props();

  const id = $props.id();
  let dialog = $state<HTMLDialogElement>();
  let fields = $state<ReasonFields>();
  let comment = $state('');
  /** The current alarm, once the dialog has reported that it changed. */
  let changed = $state.raw<AlarmStatus>();

  const { displayName, source } = $derived(describeLiveAlarm(changed ?? alarm, page.config.site));
  const op = $derived(page.alarms.operations.get(alarm.alarm));
  const isRequired = $derived(page.config.needsComment(alarm.alarm));
  const isBlocked = $derived(op?.error === '' || (isRequired && !comment.trim()));

  $effect(() => dialog?.showModal());

  async function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    fields?.saveName();
    if (await page.alarms.acknowledge(changed ?? alarm, page.operator.actor, comment))
      dialog?.close();
    else if (op?.hasChanged) changed = page.alarms.all.find((each) => each.alarm === alarm.alarm);
  }
</script>

<!-- The shortcuts of the page behind the dialog must not act. -->
<dialog
  aria-labelledby="{id}-title"
  bind:this={dialog}
  {onclose}
  onkeydown={(event) => event.stopPropagation()}
>
  <form {onsubmit} autocomplete="off">
    <h2 id="{id}-title">{displayName} <span class="quiet">{source}</span></h2>
    {#if guidanceOf(alarm)}<p>{guidanceOf(alarm)}</p>{/if}
    <label for="{id}-comment">Action taken{isRequired ? ' (required)' : ''}</label>
    <input id="{id}-comment" maxlength="500" bind:value={comment} />
    <ReasonFields {page} reason={undefined} onreason={() => {}} bind:this={fields} />
    {#if op?.error}<p class="error" role="alert">{op.error}</p>{/if}
    <div class="toolbar">
      <button class="primary" disabled={isBlocked}>Acknowledge</button>
      <button type="button" onclick={() => dialog?.close()}>Cancel</button>
    </div>
  </form>
</dialog>

<style>
  dialog {
    width: min(420px, 100vw);
    padding: 16px;
    text-align: left;
    white-space: normal;
  }
  form {
    display: grid;
    gap: 8px;
  }
  dialog .toolbar button {
    width: auto;
  }
  .error {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
  }
</style>
