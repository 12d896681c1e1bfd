<!-- The site's status in one sentence, with the related actions at its right. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { outageApi } from '../../api/outage';
  import { trippedInterlockOf } from '../../data/alarm-equipment';
  import { isOutageAlarm } from '../../data/alarm-target';
  import { describeAlarm } from '../../format/alarm';
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import Acknowledge from '../parts/Acknowledge.svelte';
  import { showsAlarm } from '../parts/alarms-in-view';
  import Link from '../parts/Link.svelte';
  import { LiveTrip } from '../parts/live-trip.svelte';
  import { canOperate } from '../parts/phone';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import ResetInterlock from '../parts/ResetInterlock.svelte';
  import PausedWork from './PausedWork.svelte';
  import { statusOf } from './status';

  /** `onalarm` receives the name of the alarm that the banner describes, or an empty string. */
  let { page, onalarm }: { page: AppState; onalarm?: (alarm: string) => void } = $props();

  const control = $derived(page.holders.query);
  $effect(() =>
    page.replayMs === undefined && !page.access.isRemote ? page.holders.subscribe() : undefined,
  );

  /** Refresh interval of the paused work, in ms. Each query reads the devices of that work. */
  const PAUSED_WORK_EVERY_MS = 10_000;

  const occurrenceOf = ({ alarm, occurrence }: AlarmStatus) => `${alarm}#${occurrence}`;

  const hasPausedWork = $derived(
    page.alarms.all.some(isOutageAlarm) && page.replayMs === undefined && !page.access.isRemote,
  );
  const pausedWork = $derived(
    new Query(outageApi(page.client).list, page.timer, PAUSED_WORK_EVERY_MS),
  );
  /** The alarm's text names the paused work, so it changes with the list. */
  const outageText = $derived(page.alarms.all.find(isOutageAlarm)?.text);
  $effect(() => {
    void outageText;
    return hasPausedWork ? pausedWork.start() : undefined;
  });

  const status = $derived.by(() => {
    const { query } = page.alarms;
    return statusOf({
      link: page.site.link,
      isFresh: page.site.isFresh,
      cluster: page.site.cluster,
      alarms: query.data,
      alarmsAsOfMs: query.error ? query.fetchedMs : undefined,
      site: page.config.site,
      control: control.error || page.replayMs !== undefined ? undefined : control.data?.held,
      pausedWork: hasPausedWork ? pausedWork.data : undefined,
      goodValueOf: (tag) => page.tags.store.goodValueOf(tag),
      isReplay: page.replayMs !== undefined,
      nowMs: page.site.ms,
    });
  });
  // svelte-ignore state_referenced_locally (`page` never changes)
  const trip = new LiveTrip(page, () =>
    status.alarm?.active ? trippedInterlockOf(status.alarm) : '',
  );
  const unacknowledged = $derived(
    page.isOperable && status.alarm?.acknowledged === false ? status.alarm : undefined,
  );

  let comment = $state('');
  /** The occurrence for which the comment was begun. A worse alarm must not take the form away. */
  let commented = $state('');
  const commentedAlarm = $derived(
    page.alarms.all.find((each) => !each.acknowledged && occurrenceOf(each) === commented),
  );
  const alarm = $derived((comment && commentedAlarm) || unacknowledged);
  const alarmName = $derived(status.alarm?.alarm ?? '');
  $effect(() => onalarm?.(alarmName));
  const target = $derived(status.target);
  let showsPausedWork = $state(false);

  /** Keeps a number on the same line as its unit. */
  const withNoBreakSpaces = (text: string) => text.replace(/(\d) (?=\S)/g, '$1\u00a0');

  /**
   * Whether to ask for the user's name when they type a comment. It is asked only if it is unknown.
   */
  let promptsForName = $state(false);
  const occurrence = $derived(alarm ? occurrenceOf(alarm) : '');
  $effect(() => {
    commented = occurrence;
    comment = '';
    promptsForName = untrack(() => !page.operator.name);
  });

  let isExpanded = $state(false);
  let textHeight = $state(0);
  let shownHeight = $state(0);
  /**
   * Where devices can be operated, only the user changes the banner's height, so that it moves no
   * control.
   */
  const isSteady = $derived(
    canOperate(page) &&
      !isExpanded &&
      !comment &&
      !page.alarms.operations.get(alarm?.alarm ?? '')?.error,
  );
</script>

<section
  class={['card', status.kind, { steady: isSteady }]}
  aria-label="Site status"
  {@attach showsAlarm(alarmName)}
>
  {#if status.priority}
    <PriorityMark
      priority={status.priority}
      unacknowledged={status.alarm?.acknowledged === false}
    />
  {:else if status.kind === 'normal'}
    <svg viewBox="0 0 24 24" aria-hidden="true">
      <path d="M12 2.5a9.5 9.5 0 1 1-.01 0zM7.5 12.2l3.2 3.3 5.8-6.6" />
    </svg>
  {:else}
    <span class="mark bad" aria-hidden="true">{status.kind === 'dead' ? '!' : '?'}</span>
  {/if}
  <div class="text" bind:clientHeight={shownHeight}>
    <div bind:clientHeight={textHeight}>
      <h2>{withNoBreakSpaces(trip.text?.title ?? status.title)}</h2>
      <p class="todo">{trip.text?.detail ?? status.advice}</p>
      <p class="quiet">{status.context}</p>
    </div>
    {#if isExpanded || textHeight > shownHeight}
      <button onclick={() => (isExpanded = !isExpanded)}>
        {isExpanded ? 'Show less' : 'Show all'}
      </button>
    {/if}
  </div>
  {#if alarm || target || hasPausedWork}
    <div class="actions">
      {#if alarm}
        <input
          aria-label="Action taken"
          placeholder="Action taken"
          autocomplete="off"
          maxlength="500"
          bind:value={comment}
        />
        {#if comment && promptsForName}
          <input
            aria-label="Done by"
            placeholder="Your name"
            maxlength="64"
            oninput={(event) => page.operator.setName(event.currentTarget.value)}
          />
        {/if}
        <Acknowledge {page} {alarm} {comment} />
        {#if alarm.alarm !== alarmName}
          {const { displayName, source } = $derived(describeAlarm(alarm.alarm, page.config.site))}
          <p class="quiet small commented">This comment is for {displayName}, {source}.</p>
        {/if}
      {/if}
      {#if trip.status?.state === 'latched' && canOperate(page)}
        <ResetInterlock {page} status={trip.status} />
      {:else if hasPausedWork}
        <button class="primary" onclick={() => (showsPausedWork = true)}>Paused work …</button>
      {:else if target === 'cluster'}
        <Link {page} to={{ page: 'cluster' }} class="button primary">Go to Cluster</Link>
      {:else if target}
        <Link {page} to={{ page: 'devices', subject: target.path }} class="button primary">
          <span class="target">Go to {target.name}</span>
        </Link>
      {/if}
    </div>
  {/if}
</section>
{#if showsPausedWork}<PausedWork {page} onclose={() => (showsPausedWork = false)} />{/if}

<style>
  section {
    flex: none;
    display: grid;
    grid-template-columns: 28px minmax(0, 1fr) auto;
    align-items: center;
    align-content: safe center;
    gap: 0 12px;
    min-height: 56px;
    padding: 5px 14px;
  }
  .steady {
    /* A scrolled page must not follow the text, which moves inside the banner. */
    overflow-anchor: none;
    height: 56px;
    grid-template-rows: minmax(0, auto) max-content;
  }
  .steady .text {
    position: relative;
    max-height: 100%;
    overflow: hidden;
  }
  .steady .text button {
    position: absolute;
    right: 0;
    bottom: 0;
    min-height: 24px;
    padding-block: 0;
    outline-offset: -2px;
  }
  .target {
    max-width: 124px;
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  section > :global(svg),
  section > .mark {
    width: 28px;
    height: 28px;
  }
  .mark {
    font-size: 17px;
  }
  .dead .mark {
    border: 2px solid var(--p1);
    color: var(--p1);
  }
  path {
    fill: none;
    stroke: var(--ink2);
    stroke-width: 1.5;
  }
  h2 {
    font-size: 16px;
    line-height: 22px;
  }
  .text p {
    display: inline;
    line-height: 22px;
  }
  /* A quiet site needs only one line. */
  .normal h2 {
    display: inline;
    margin-right: 8px;
  }
  .actions {
    display: flex;
    flex-wrap: wrap;
    justify-content: flex-end;
    align-self: center;
    gap: 8px;
    max-width: 420px;
  }
  input {
    flex: 1 1 110px;
    width: 110px;
  }
  .actions > :global(:not(input)) {
    flex: 1 0 auto;
  }
  .actions > .commented {
    flex: 1 0 100%;
    order: 1;
  }
  .actions :global(.action button) {
    width: 100%;
  }
  @media (max-width: 1199px) {
    .steady {
      height: 100px;
    }
  }
  @media (max-width: 699px) {
    .steady {
      height: 210px;
    }
    .actions {
      grid-column: 1 / -1;
      max-width: none;
      margin: 6px 0;
    }
    input {
      flex-basis: 100%;
    }
  }
</style>
