<!-- The edits of a run, each with both values, the user and the reason. It is absent without any. -->
<script lang="ts">
  import { readable } from '../../data/audit-text';
  import { humanize } from '../../format/alarm';
  import { formatMoment } from '../../format/time';
  import type { RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Panel from '../parts/Panel.svelte';
  import { toMs } from './runs';

  let { page, run }: { page: AppState; run: RunRecord } = $props();
</script>

{#if run.changes.length > 0}
  <Panel title="Edits">
    <ol>
      {#each run.changes as { timeUnixNs, user, reason, parameter, before, after }, index (index)}
        <li>
          <span>
            {parameter ? humanize(parameter) : 'Label'}: {readable(before) || 'default'} →
            <b>{readable(after)}</b>
          </span>
          <span class="quiet">
            {formatMoment(toMs(timeUnixNs), page.site.ms)} · {user}{reason && `: ${reason}`}
          </span>
        </li>
      {/each}
    </ol>
  </Panel>
{/if}

<style>
  li {
    display: flex;
    flex-wrap: wrap;
    gap: 0 12px;
    padding: 2px 0;
    overflow-wrap: anywhere;
  }
</style>
