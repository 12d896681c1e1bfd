<!-- One command: its time, tag, value and user, the duration of each stage, and any error. -->
<script lang="ts">
  import { formatSetpoint } from '../../command/entry';
  import { isCancellable, isFailure, isPending, nameOf, stagesOf } from '../../command/progress';
  import { startOf } from '../../command/recent';
  import { formatUnit } from '../../format/number';
  import { formatSpan } from '../../format/time';
  import { type Command, CommandKind } from '../../gen/labkeeper/v1/command_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { formatWhen } from '../alarms/describe';
  import OperationButton from '../parts/OperationButton.svelte';
  import Link from '../parts/Link.svelte';
  import Path from '../parts/Path.svelte';

  let { page, command }: { page: AppState; command: Command } = $props();

  const unit = $derived(formatUnit(page.config.tagOf(command.tag)?.unit ?? ''));
  const epoch = $derived(
    page.site.cluster?.segments.find(({ name }) => name === command.tag.split('/')[0])?.epoch ?? 1n,
  );
  const stages = $derived(
    stagesOf(command)
      .map(({ name, afterMs }) => `${name} after ${formatSpan(afterMs)}`)
      .join(', '),
  );
</script>

<li>
  <time class="quiet">{formatWhen(startOf(command), page.site.ms)}</time>
  <span
    ><Link {page} to={{ page: 'devices', subject: command.tag }}><Path path={command.tag} /></Link
    ></span
  >
  <span>
    {command.kind === CommandKind.ACTION
      ? `run ${command.argumentsJson}`
      : command.value &&
        `${command.label || formatSetpoint(command.value, page.config.tagOf(command.tag)?.labels)} ${unit}`}
    <b class="state" class:failed={isFailure(command.state)} class:moving={isPending(command)}
      >{nameOf(command.state)}</b
    >
  </span>
  <span class="quiet">{command.actor}{command.reason ? `: ${command.reason}` : ''}</span>
  <span class="more">
    {#if command.error}<span>{command.error.code} {command.error.message}</span>{/if}
    {#if command.resultJson}<span>Result: {command.resultJson}</span
      >{:else if isPending(command)}<span>{command.progress}</span>{/if}
    <span class="quiet small">{stages}</span>
    {#if isCancellable(command, epoch) && page.isOperable}
      <OperationButton
        {page}
        call="CancelCommand"
        on={command.tag}
        name="cancel {command.id}"
        send={() => page.client.operations.cancel({ id: command.id, actor: page.operator.actor })}
      >
        Cancel
      </OperationButton>
    {/if}
  </span>
</li>

<style>
  li {
    display: grid;
    grid-template-columns: 60px minmax(0, 5fr) minmax(0, 3fr) minmax(0, 4fr);
    gap: 0 12px;
    padding: 4px 0;
    border-top: 1px solid var(--track);
    overflow-wrap: anywhere;
  }
  li :global(a) {
    text-decoration: none;
  }
  li :global(a:hover) {
    text-decoration: underline;
  }
  time {
    overflow-wrap: normal;
  }
  .more {
    grid-column: 2 / -1;
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 12px;
  }
  .state {
    margin-left: 6px;
    font-weight: 400;
    color: var(--ink2);
  }
  .moving {
    color: var(--setpoint);
    font-weight: 700;
  }
  .failed {
    color: var(--p1);
    font-weight: 700;
  }
  @media (max-width: 699px) {
    li {
      grid-template-columns: max-content minmax(0, 1fr);
    }
    li > :nth-child(n + 3) {
      grid-column: 2;
    }
  }
</style>
