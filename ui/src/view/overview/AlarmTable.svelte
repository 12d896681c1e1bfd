<!-- Alarms, each with its value and limit. In a narrow container, each row is a card. -->
<script lang="ts">
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Link from '../parts/Link.svelte';
  import AlarmRow from './AlarmRow.svelte';

  /** `limit` is the maximum number of rows. */
  let { page, alarms, limit }: { page: AppState; alarms: readonly AlarmStatus[]; limit: number } =
    $props();
</script>

<div class="fit">
  <table>
    <thead>
      <tr>
        <th scope="col"><span class="sr-only">Priority</span></th>
        <th scope="col">Alarm</th>
        <th scope="col" class="figure">Value</th>
        <th scope="col"><span class="sr-only">Unit</span></th>
        <th scope="col">Limit</th>
        <th scope="col">Since</th>
        <th scope="col">Acknowledged</th>
      </tr>
    </thead>
    <tbody>
      {#each alarms.slice(0, limit) as alarm (alarm.alarm)}<AlarmRow {page} {alarm} />{/each}
    </tbody>
  </table>
</div>
{#if alarms.length > limit}
  <p><Link {page} to={{ page: 'alarms' }}>{alarms.length - limit} more</Link></p>
{/if}

<style>
  .fit {
    container-type: inline-size;
  }
  table {
    width: 100%;
    border-collapse: collapse;
  }
  th {
    padding: 0 6px 2px;
    border-bottom: 1px solid var(--line);
    font-size: 12px;
    font-weight: 400;
    text-align: left;
    color: var(--ink2);
  }
  th:first-child {
    width: 40px;
  }
  .figure {
    padding-right: 0;
    text-align: right;
  }
  @container (max-width: 620px) {
    thead {
      position: absolute;
      width: 1px;
      overflow: hidden;
      clip-path: inset(50%);
    }
    table,
    tbody {
      display: block;
    }
  }
</style>
