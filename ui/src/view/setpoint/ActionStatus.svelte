<!-- The progress of an action while it runs, and its result afterwards. -->
<script lang="ts">
  import { resultRows } from '../../command/arguments';
  import { isPending } from '../../command/progress';
  import { startOf } from '../../command/recent';
  import { formatAge, formatMoment } from '../../format/time';
  import type { Command } from '../../gen/labkeeper/v1/command_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Facts from '../parts/Facts.svelte';

  let { page, command }: { page: AppState; command: Command } = $props();
</script>

{#if isPending(command) && command.actionTimeoutMs > 0n}
  <p data-testid="action-progress">
    {#if command.stopRequestedBy}<b>{command.stopRequestedBy} is stopping it.</b>{/if}
    {command.progress}
    <span class="quiet small">
      Started by {command.actor}, {formatAge(Math.max(0, page.site.ms - startOf(command)))} ago
    </span>
  </p>
{:else if command.resultJson}
  <div>
    <Facts label="Result" rows={resultRows(command.resultJson)} />
    <span class="quiet small">
      Called by {command.actor} at {formatMoment(startOf(command), page.site.ms)}
    </span>
  </div>
{/if}

<style>
  p {
    overflow-wrap: anywhere;
  }
  span {
    display: block;
  }
</style>
