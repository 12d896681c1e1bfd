<!-- Stops a run or removes a queued one, after a confirmation. A phone can always do both. -->
<script lang="ts">
  import { ANYWHERE } from '../../access/permissions';
  import { runsApi } from '../../api/runs';
  import type { RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Review from '../parts/Review.svelte';
  import Dialog from './Dialog.svelte';
  import { pathOf, titleOfRun } from './runs';

  let { page, run, onchange }: { page: AppState; run: RunRecord; onchange: () => void } = $props();

  /**
   * The run that the user has clicked. The queue may start the next one while the confirmation is
   * open.
   */
  let asked = $state.raw<RunRecord>();

  const verbOf = ({ state }: RunRecord) => (state === 'queued' ? 'Remove' : 'Stop');
  /**
   * Any operator may stop a program whose `running` has a safe value, and their own client's run.
   */
  const on = $derived.by(() => {
    const isSafe =
      run.state !== 'queued' &&
      page.config.tagOf(`${pathOf(run)}/running`)?.safe?.kind.value === false;
    return isSafe || (!run.program && run.user === page.operator.actor) ? ANYWHERE : pathOf(run);
  });

  function close() {
    asked = undefined;
    onchange();
  }
</script>

{#if page.isOperable}
  <GuardedButton {page} call="StopRun" {on} onclick={() => (asked = run)}>
    {verbOf(run)} …
  </GuardedButton>
{/if}
{#if asked}
  {const { id, program, state } = $derived(asked)}
  <Dialog label="{verbOf(asked)} run {id}" onclose={close}>
    <Review
      {page}
      title="{verbOf(asked)} run {id}"
      call="StopRun"
      {on}
      needsLeader={false}
      send={(_, reason) => runsApi(page.client).stop({ id, actor: page.operator.actor, reason })}
      onclose={close}
    >
      <p>{titleOfRun(asked)} <span class="quiet">{program}</span></p>
      <p class="quiet">
        {#if state === 'queued'}It leaves the queue. If it has just started, it is stopped.
        {:else if program}The program runs its cleanup, and the recorded rows are kept. Queued runs
          wait until you resume the queue.
        {:else}Its script is stopped when it next records a row. The recorded rows are kept.{/if}
      </p>
    </Review>
  </Dialog>
{/if}
