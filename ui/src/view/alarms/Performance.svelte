<!-- Alarm system performance, compared with the load that one operator can handle. -->
<script lang="ts">
  import { describeAlarm, priorityName } from '../../format/alarm';
  import type { AlarmJournalEntry } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import Panel from '../parts/Panel.svelte';
  import Tabs from '../parts/Tabs.svelte';
  import { metricsOf, FLOOD_BEGINS_AT, RATE_MAX, TARGETS, TEN_MINUTES } from './performance';
  import { timeOf } from '../../data/journal';
  import { LONG_WINDOWS, longWindowNamed } from '../windows';

  let { page, entries }: { page: AppState; entries: readonly AlarmJournalEntry[] } = $props();

  const span = $derived(longWindowNamed(page.address.route.window));
  const to = $derived(Math.ceil(page.site.ms / 10_000) * 10_000);
  /** The journal may not go back that far. */
  const from = $derived(
    Math.max(
      to - span.ms,
      Math.min(to - TEN_MINUTES, entries.length > 0 ? timeOf(entries.at(-1)!) : 0),
    ),
  );
  const metrics = $derived(metricsOf(entries, page.alarms.all, { from, to }));
  const max = $derived(Math.max(FLOOD_BEGINS_AT, ...metrics.perPeriod));
  const bars = $derived(
    metrics.perPeriod.map((count, at) => (count ? `M${at + 0.5} ${max}v${-count}` : '')).join(''),
  );
  const formatPercent = (percent: number) =>
    percent > 0 && percent < 1 ? '< 1' : String(Math.round(percent));
</script>

{#snippet alarmList(alarms: readonly { alarm: string; count?: number }[], none: string)}
  <ul>
    {#each alarms as { alarm, count } (alarm)}
      {const description = $derived(describeAlarm(alarm, page.config.site))}
      <li title={alarm}>
        <span>
          <b>{description.displayName}</b> <span class="quiet">{description.source}</span>
        </span><b>{count ?? ''}</b>
      </li>
    {:else}<li class="quiet">{none}</li>{/each}
  </ul>
{/snippet}

<Tabs
  label="Time range"
  options={LONG_WINDOWS.map(({ name }) => ({ name, text: name }))}
  chosen={span.name}
  onchoose={(window) => page.address.go({ window })}
/>
<div class="cards">
  <Panel title="New alarms">
    <p>
      <b class="big">{metrics.rate.toFixed(1)}</b> in 10 min on average; one operator can handle {RATE_MAX}.
    </p>
    <p>
      {metrics.count} in total, {metrics.floods === 0
        ? 'no flood'
        : `${metrics.floods} periods of 10 min with a flood`} ({FLOOD_BEGINS_AT} or more).
    </p>
    <svg
      viewBox="0 0 {metrics.perPeriod.length} {max}"
      preserveAspectRatio="none"
      role="img"
      aria-label="New alarms in each 10 minutes, {max} at most"
    >
      <path class="flood" d="M0 {max - FLOOD_BEGINS_AT}H{metrics.perPeriod.length}" />
      <path d={bars} stroke-width="0.8" />
    </svg>
    <p class="quiet small">Per 10 min. Dashed: the flood threshold.</p>
  </Panel>
  <Panel title="By priority" subtitle="of new alarms">
    <ul>
      {#each metrics.split as { priority, percent } (priority)}
        <li>
          <span class="mark-and"><PriorityMark {priority} /> {priorityName(priority)}</span><span>
            <b>{formatPercent(percent)} %</b>
            <span class="quiet">target {TARGETS[priority]} %</span>
          </span>
        </li>
      {/each}
    </ul>
  </Panel>
  <Panel title="Most frequent" subtitle="top ten">
    {@render alarmList(metrics.top, 'No new alarms.')}
  </Panel>
  <Panel title="Chattering" subtitle="three times in a minute">
    {@render alarmList(
      metrics.chattering.map((alarm) => ({ alarm })),
      'None.',
    )}
  </Panel>
  <Panel title="Stale" subtitle="for more than a day">
    {@render alarmList(metrics.stale, 'None.')}
  </Panel>
</div>

<style>
  .cards {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(300px, 100%), 1fr));
    gap: 10px;
  }
  .big {
    font-size: 26px;
    line-height: 32px;
  }
  svg {
    width: 100%;
    height: 60px;
    border-bottom: 1px solid var(--line);
  }
  path {
    fill: none;
    stroke: var(--ink2);
  }
  .flood {
    stroke-dasharray: 6 4;
    vector-effect: non-scaling-stroke;
  }
  li {
    display: flex;
    justify-content: space-between;
    gap: 12px;
    padding: 3px 0;
    border-bottom: 1px solid var(--track);
  }
  .mark-and {
    display: flex;
    gap: 7px;
  }
</style>
