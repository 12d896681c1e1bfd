<!-- The commands of one restore, folded into a line with their number. -->
<script lang="ts">
  import { readable } from '../../data/audit-text';
  import { formatClock } from '../../format/time';
  import type { LogbookEntry } from '../../gen/labkeeper/v1/logbook_pb.js';

  /** Newest first. */
  let { rows }: { rows: readonly LogbookEntry[] } = $props();
</script>

<details class="small quiet">
  <summary>{rows.length} {rows.length === 1 ? 'setpoint' : 'setpoints'}</summary>
  {#each rows.toReversed() as { number, content, detail } (number)}
    <p>
      <time>{formatClock(Number(content?.atUnixMs ?? 0))}</time>
      <span>{content?.about.join()}</span>
      {readable(detail)}
    </p>
  {/each}
</details>

<style>
  summary {
    width: fit-content;
    line-height: 24px;
    cursor: pointer;
  }
  p {
    padding-left: 10px;
    border-left: 2px solid var(--line);
  }
  span {
    margin: 0 6px;
    color: var(--ink);
  }
</style>
