<!-- The latest commands of all users. -->
<script lang="ts">
  import { formatSetpoint } from '../../command/entry';
  import { describeEnd, isPending, isTrouble, nameOfCommand } from '../../command/progress';
  import { startOf } from '../../command/recent';
  import { formatUnit } from '../../format/number';
  import type { Command } from '../../gen/labkeeper/v1/command_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { formatWhen } from '../alarms/describe';
  import Empty from '../parts/Empty.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import Link from '../parts/Link.svelte';
  import Panel from '../parts/Panel.svelte';
  import Path from '../parts/Path.svelte';

  let { page }: { page: AppState } = $props();

  const commands = $derived(
    page.commands.latest.filter(({ tag }) => !page.config.isCheckpoint(tag)),
  );

  function describeValue({ tag, value, label, argumentsJson }: Command): string {
    // With named arguments, the value is only a placeholder that the node has filled in.
    if (argumentsJson) return argumentsJson === '{}' ? 'call' : `call ${argumentsJson}`;
    if (label || !value) return label;

    const config = page.config.tagOf(tag);
    return `${formatSetpoint(value, config?.labels)} ${formatUnit(config?.unit ?? '')}`;
  }
</script>

<Panel title="Recent commands">
  {#if commands.length === 0}
    <QueryResult query={page.commands.query} subject="The list of commands">
      {#snippet children()}<Empty
          icon="command"
          title={page.replayMs === undefined
            ? 'No commands yet'
            : 'No earlier commands are retained.'}
        >
          Every setpoint and action is listed here, with its outcome.
        </Empty>{/snippet}
    </QueryResult>
  {:else}
    <ol>
      {#each commands as command (command.id)}
        <li title={[describeEnd(command), command.reason].filter(Boolean).join(' · ') || undefined}>
          <time class="quiet">{formatWhen(startOf(command), page.site.ms)}</time>
          <Link {page} to={{ page: 'tags', subject: command.tag }}>
            <Path path={command.tag} />
          </Link>
          <span class="outcome">
            {describeValue(command)}
            <span class={['state', { failed: isTrouble(command), moving: isPending(command) }]}>
              {nameOfCommand(command)}
            </span>
          </span>
          <span class="quiet">{command.actor}</span>
        </li>
      {/each}
    </ol>
  {/if}
</Panel>

<style>
  ol {
    min-height: 0;
    margin: 0 -12px -8px;
    overflow-y: auto;
  }
  li {
    display: grid;
    grid-template-columns: 60px minmax(0, 1fr) auto;
    gap: 0 8px;
    padding: 4px 12px;
    border-top: 1px solid var(--track);
  }
  li > :global(a) {
    grid-column: 2 / -1;
    overflow-wrap: anywhere;
    text-decoration: none;
  }
  li > :global(a:hover) {
    text-decoration: underline;
  }
  .outcome {
    grid-column: 2;
    overflow-wrap: anywhere;
  }
  .state {
    margin-left: 6px;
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
</style>
