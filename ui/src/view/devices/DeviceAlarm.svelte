<!-- One alarm of a device: its description, duration, guidance and acknowledgement. -->
<script lang="ts">
  import { describeLiveAlarm, priorityOf, guidanceOf } from '../../format/alarm';
  import { formatAge } from '../../format/time';
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Acknowledge from '../parts/Acknowledge.svelte';
  import { showsAlarm } from '../parts/alarms-in-view';
  import PriorityMark from '../parts/PriorityMark.svelte';

  let { page, alarm }: { page: AppState; alarm: AlarmStatus } = $props();

  const name = $derived(alarm.alarm);
  const priority = $derived(priorityOf(alarm.priority));
  /** An event can be raised again while its alarm is still active. */
  const sinceNs = $derived((alarm.active && alarm.raisedUnixNs) || alarm.sinceUnixNs);
  const age = $derived(formatAge(Math.max(0, page.site.ms - Number(sinceNs / 1_000_000n))));
</script>

<div class="alarm" {@attach showsAlarm(name)}>
  {#if priority}<PriorityMark {priority} unacknowledged={!alarm.acknowledged} />{/if}
  <span class="description">
    <b>{describeLiveAlarm(alarm, page.config.site).displayName}</b>
    <span class="quiet">{alarm.active ? `for ${age}` : `normal for ${age}`}</span><br />
    {guidanceOf(alarm)}
  </span>
  <Acknowledge {page} {alarm} />
</div>

<style>
  .alarm {
    display: flex;
    flex-wrap: wrap;
    justify-content: flex-end;
    align-items: center;
    gap: 8px;
    padding-top: 6px;
    border-top: 1px solid var(--line);
  }
  .description {
    flex: 1 1 200px;
    min-width: 0;
  }
</style>
