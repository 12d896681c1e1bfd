<!-- Announces critical alarms to screen readers, one at a time. -->
<script lang="ts">
  import { isAnnunciated } from '../data/alarms';
  import { describeLiveAlarm, priorityOf } from '../format/alarm';
  import type { AppState } from '../state/page.svelte';

  let { page }: { page: AppState } = $props();

  /** Time to read one sentence aloud, in ms. */
  const PAUSE_MS = 5_000;

  let text = $state('');
  const announced = new Set<string>();
  let announcedMs = 0;

  $effect(() => {
    const next = page.alarms.all.find(
      (alarm) =>
        priorityOf(alarm.priority) === 1 &&
        isAnnunciated(alarm) &&
        !alarm.acknowledged &&
        !announced.has(`${alarm.alarm}#${alarm.occurrence}`),
    );
    if (!next || page.site.ms - announcedMs < PAUSE_MS) return;
    announced.add(`${next.alarm}#${next.occurrence}`);
    announcedMs = page.site.ms;
    const { displayName, source } = describeLiveAlarm(next, page.config.site);
    text = `${displayName}, ${source}. ${next.action}`;
  });
</script>

<div class="sr-only" role="alert">{text}</div>
