<!--
  A timeline of the day's alarms, with a frame around the displayed span. Dragging the frame
  navigates the history.
-->
<script lang="ts">
  import type { Span } from '../../data/series';
  import {
    formatClock,
    formatLocalInput,
    formatZonedClock,
    parseLocalInput,
    startOfDay,
  } from '../../format/time';
  import { countsByBucket, BUCKET_MS } from './day';
  import type { Mark } from './marks';

  interface Props {
    span: Span;
    /** UTC at the site, ms. */
    now: number;
    /** Alarms of the whole site. */
    raised: readonly Mark[];
    /** The time from which the alarms are complete (UTC, ms). */
    knownMs: number;
    onseek: (until: number | undefined) => void;
    /** The time to offer for replay (UTC, ms). Undefined if the user has not chosen one. */
    cursorMs: number | undefined;
    onreplay: (cursorMs: number) => void;
  }
  let { span, now, raised, knownMs, onseek, cursorMs, onreplay }: Props = $props();

  const MINUTE = 60_000;
  const HOURS = [0, 4, 8, 12, 16, 20, 24];
  /** Bars are capped at this many alarms in ten minutes, which is a flood. */
  const FLOOD_COUNT = 10;

  const day = $derived(startOfDay(span.to - 1));
  /** A day has 23 or 25 hours when the clocks change. */
  const dayMs = $derived(startOfDay(day, 1) - day);
  const date = $derived(formatLocalInput(day).slice(0, 10));
  const counts = $derived(
    countsByBucket(
      raised.map(({ from }) => from),
      day,
    ),
  );
  const percentOfDay = (time: number) => Math.max(0, Math.min(100, ((time - day) / dayMs) * 100));

  /** Goes to the same time on another day. */
  function goTo(event: Event) {
    const selectedDay = parseLocalInput((event.currentTarget as HTMLInputElement).value);
    if (!Number.isNaN(selectedDay)) onseek(selectedDay + (span.to - day));
  }
</script>

<section class="card" aria-label="The day">
  <div class="bar">
    <b>{day === startOfDay(now) ? 'Today' : date}</b>
    <span class="quiet description">
      New alarms per 10 min{knownMs > day
        ? `, known from ${formatClock(knownMs).slice(0, 5)}`
        : ''}. Drag the frame to see the past.
    </span>
    {#if cursorMs !== undefined}<button onclick={() => onreplay(cursorMs)}>
        Replay {formatClock(cursorMs)} on all pages
      </button>{/if}
    <input
      type="date"
      aria-label="Day"
      value={date}
      max={formatLocalInput(now).slice(0, 10)}
      onchange={goTo}
    />
  </div>
  <div class="day">
    <input
      type="range"
      aria-label="End of the plot"
      aria-valuetext="until {formatZonedClock(span.to)}"
      min="0"
      max={dayMs / MINUTE}
      value={Math.round((span.to - day) / MINUTE)}
      oninput={(event) => onseek(day + Number(event.currentTarget.value) * MINUTE)}
    />
    <i class="past" style:width="{percentOfDay(now)}%"></i>
    {#each counts as [bucket, count] (bucket)}
      <i
        class="bar"
        style:left="{percentOfDay(day + bucket * BUCKET_MS)}%"
        style:height="{(Math.min(count, FLOOD_COUNT) / FLOOD_COUNT) * 24 + 3}px"
      ></i>
    {/each}
    <i
      class="frame"
      style:left="{percentOfDay(span.from)}%"
      style:width="{percentOfDay(span.to) - percentOfDay(span.from)}%"
    ></i>
  </div>
  <div class="hours small quiet">
    {#each HOURS as hour (hour)}<span>
        {hour < 24 ? formatClock(day + (hour / 24) * dayMs).slice(0, 5) : '24:00'}
      </span>{/each}
  </div>
</section>

<style>
  section {
    flex: none;
    padding: 6px 12px 4px;
  }
  div.bar {
    display: flex;
    align-items: center;
    gap: 4px 12px;
  }
  .description {
    flex: 1;
  }
  .day {
    position: relative;
    height: 32px;
    border-bottom: 1px solid var(--line);
  }
  .day > * {
    position: absolute;
    bottom: 0;
  }
  input[type='range'] {
    inset: 0;
    width: 100%;
    height: 100%;
    min-height: 0;
    margin: 0;
    opacity: 0;
    cursor: ew-resize;
  }
  .day:has(:focus-visible) {
    outline: 3px solid var(--focus);
    outline-offset: 1px;
  }
  i {
    pointer-events: none;
  }
  .past {
    border-bottom: 1px solid var(--ink2);
  }
  i.bar {
    width: max(2px, 0.5%);
    background: var(--ink2);
    forced-color-adjust: none;
  }
  .frame {
    top: 0;
    min-width: 8px;
    border: 2px solid var(--ink);
  }
  .hours {
    display: flex;
    text-align: center;
  }
  /* Centre each label on its hour. The first and the last label have half the room. */
  .hours span {
    flex: 2;
  }
  .hours span:first-child {
    flex: 1;
    text-align: left;
  }
  .hours span:last-child {
    flex: 1;
    text-align: right;
  }
  @media (max-width: 699px) {
    .hours span:nth-child(even) {
      display: none;
    }
    div.bar {
      flex-wrap: wrap;
    }
    .description {
      flex-basis: 100%;
      order: 1;
    }
  }
</style>
