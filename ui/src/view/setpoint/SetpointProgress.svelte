<!-- The progress of a command that was sent from this tab, with the remedy if it failed. -->
<script lang="ts">
  import { create } from '@bufbuild/protobuf';
  import { formatSetpoint, type Labels } from '../../command/entry';
  import type { Flow } from '../../command/flow';
  import { describeEnd, isEndedByUser, stepsOf } from '../../command/progress';
  import { CommandSchema, CommandState } from '../../gen/labkeeper/v1/command_pb.js';
  import Steps from './Steps.svelte';

  let {
    flow,
    labels,
    hasInternals,
  }: { flow: Extract<Flow, { stage: 'sent' }>; labels: Labels | undefined; hasInternals: boolean } =
    $props();

  // Until a node responds, only the request is known.
  const command = $derived(
    flow.command ?? create(CommandSchema, { id: flow.request.id, state: CommandState.RECEIVED }),
  );
  const error = $derived(command.error ?? flow.error);
  const hasRefusedArguments = $derived(
    flow.argumentTexts.size > 0 && command.state === CommandState.FAILED,
  );
</script>

<div class="progress" data-testid="progress" data-command={flow.request.id}>
  <Steps
    steps={stepsOf(
      hasInternals ? command : { ...command, logIndex: 0n },
      flow.requestedMs,
      flow.isVerified,
    )}
    isAction={flow.kind === 'action'}
  >
    {#if flow.kind !== 'action'}{formatSetpoint(flow.from, labels)} → {formatSetpoint(
        flow.request.value,
        labels,
      )}{/if}
  </Steps>
  {#if isEndedByUser(command)}<p class="quiet">{describeEnd(command)}</p>
  {:else if error}
    <div class={['error', { final: flow.finished }]}>
      <p>
        {#if error.code}<b>{error.code}</b>{/if}
        {error.message}
      </p>
      {#if hasRefusedArguments}<p class="quiet">
          Correct the arguments if the message names one. Otherwise check the device.
        </p>
      {:else if error.remedy}<p class="quiet">{error.remedy}</p>{/if}
      {#if !flow.finished}<p class="quiet">
          Retrying with the same id, so nothing is written twice.
        </p>{/if}
    </div>
  {/if}
</div>

<style>
  .progress {
    display: flex;
    flex-direction: column;
    gap: 8px;
    padding-top: 8px;
    border-top: 1px solid var(--line);
  }
  .error {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
    overflow-wrap: anywhere;
  }
  .final {
    border-left-color: var(--p1);
  }
</style>
