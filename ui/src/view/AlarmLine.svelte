<!--
  The first unacknowledged alarm, shown below every page that does not list the live alarms itself.
-->
<script lang="ts">
  import { worstFirst } from '../data/alarms';
  import { alarmTargetOf, isOutageAlarm, presetOfAlarm } from '../data/alarm-target';
  import { describeLiveAlarm, priorityOf, tagOfAlarm } from '../format/alarm';
  import { formatUnit } from '../format/number';
  import { formatAge } from '../format/time';
  import type { AppState } from '../state/page.svelte';
  import Value from './alarms/Value.svelte';
  import Acknowledge from './parts/Acknowledge.svelte';
  import { isInView } from './parts/alarms-in-view';
  import Link from './parts/Link.svelte';
  import { phone } from './parts/phone';
  import PriorityMark from './parts/PriorityMark.svelte';

  /** `isReplay`: the page above shows a past time. */
  let { page, isReplay }: { page: AppState; isReplay: boolean } = $props();

  const alarm = $derived(worstFirst(page.alarms.all).find(({ acknowledged }) => !acknowledged));
  const description = $derived(alarm && describeLiveAlarm(alarm, page.config.site));
  const priority = $derived(alarm && priorityOf(alarm.priority));
  const target = $derived(alarm && alarmTargetOf(alarm, page.config.site));
  const tag = $derived(tagOfAlarm(alarm?.alarm ?? ''));
  $effect(() => (tag ? page.tags.subscribe([tag]) : undefined));
  const age = $derived(
    alarm
      ? formatAge(Math.max(0, page.site.ms - Number((alarm.raisedUnixNs ?? 0n) / 1_000_000n)))
      : '',
  );
</script>

{#if alarm && description && !(phone.current && !isReplay && isInView(alarm.alarm))}
  <footer aria-label="The first alarm to acknowledge">
    {#if priority}<PriorityMark {priority} unacknowledged />{/if}
    <span class="description">
      {isReplay ? 'Now:' : ''} <b>{description.displayName}</b>
      <span class="quiet">{description.source}</span>
      {#if tag && alarm.active}<Value {page} {tag} />{` ${formatUnit(alarm.unit)}`.trimEnd()},{/if}
      {alarm.active ? `for ${age}` : `${age} ago, now normal`}
    </span>
    {#if !isReplay && page.isOperable}<Acknowledge {page} {alarm} />{/if}
    {#if isOutageAlarm(alarm)}
      <Link {page} to={{ page: 'overview', past: '' }} class="button">Go</Link>
    {:else if presetOfAlarm(alarm)}
      <Link
        {page}
        to={{ page: 'presets', subject: presetOfAlarm(alarm) ?? '', past: '' }}
        class="button"
      >
        Go
      </Link>
    {:else if target === 'cluster'}
      <Link {page} to={{ page: 'cluster', past: '' }} class="button">Go</Link>
    {:else if target}
      <Link {page} to={{ page: 'devices', subject: target.path, past: '' }} class="button">
        Go to {target.name}
      </Link>
    {/if}
  </footer>
{/if}

<style>
  footer {
    display: flex;
    align-items: center;
    gap: 10px;
    padding: 0 12px;
  }
  /* The line must fit in the space that the status bar reserves. */
  .description {
    flex: 1;
    overflow: hidden;
    max-height: 36px;
    line-height: 18px;
  }
  @media (min-width: 700px) {
    footer {
      flex: 1 0 480px;
      min-width: 0;
    }
  }
  @media (max-width: 699px) {
    footer {
      min-height: 44px;
    }
  }
  /* The buttons get a line of their own. */
  @media (max-width: 499px) {
    footer {
      flex-wrap: wrap;
      justify-content: flex-end;
      row-gap: 0;
      min-height: 80px;
    }
    .description {
      flex-basis: 80%;
    }
  }
</style>
