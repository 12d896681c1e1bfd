<!-- One command: its time, tag, value and user, the duration of each stage, and any error. -->
<script lang="ts">
  import { formatSetpoint } from '../../command/entry';
  import {
    describeEnd,
    isCancellable,
    isPending,
    isTrouble,
    nameOfCommand,
    stagesOf,
  } from '../../command/progress';
  import { startOf } from '../../command/recent';
  import { describeSwitch, isRunSwitch, readableTarget } from '../../data/audit-text';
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
  const { text, reason } = $derived.by(() => {
    const { tag, kind, value, label, argumentsJson, reason } = command;
    if (kind === CommandKind.ACTION) return { text: `call ${argumentsJson}`, reason };

    // A start that has failed must not read as if the run had begun.
    if (isRunSwitch(tag, page.config.site)) {
      const isStart = value?.kind.value === true;
      if (isTrouble(command) || isPending(command))
        return { text: isStart ? 'start' : 'stop', reason };
      return describeSwitch({ target: tag, actor: command.actor, reason }, isStart);
    }

    const shown = value && (label || formatSetpoint(value, page.config.tagOf(tag)?.labels));
    return { text: shown ? `${shown} ${unit}` : '', reason };
  });
  const stages = $derived(
    stagesOf(command)
      .filter(() => page.operator.hasInternals)
      .map(({ name, afterMs }) => `${name} after ${formatSpan(afterMs)}`)
      .join(', '),
  );
</script>

<li>
  <time class="quiet">{formatWhen(startOf(command), page.site.ms)}</time>
  <span>
    <Link {page} to={{ page: 'devices', subject: command.tag }}>
      <Path path={readableTarget(command.tag, page.config.site)} />
    </Link>
  </span>
  <span>
    {text}
    <b class={['state', { failed: isTrouble(command), moving: isPending(command) }]}>
      {nameOfCommand(command)}
    </b>
  </span>
  <span class="quiet">{command.actor}{reason ? `: ${reason}` : ''}</span>
  <span class="more">
    {#if command.error}<span>{describeEnd(command)}</span>{/if}
    {#if command.resultJson}<span>
        Result: {command.resultJson}
      </span>{:else if isPending(command)}<span>{command.progress}</span>{/if}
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
