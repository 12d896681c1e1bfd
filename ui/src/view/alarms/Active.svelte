<!--
  The active alarms: a matrix of counts, and a list with guidance. In a flood, the list is grouped
  by device.
-->
<script lang="ts">
  import { tick } from 'svelte';
  import { responsePathsOf } from '../../data/alarm-target';
  import { isAnnunciated, quietTitleOf } from '../../data/alarms';
  import type { AlarmJournalEntry, AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { ALARMS, actionOf, isTyping, ROWS } from '../keys';
  import Empty from '../parts/Empty.svelte';
  import FloodCard from './FloodCard.svelte';
  import { groupsOf } from './groups';
  import List from './List.svelte';
  import Matrix from './Matrix.svelte';
  import { parseMatrixFilter, formatMatrixFilter, isWithin } from './matrix';
  import {
    chatteringAlarms,
    FLOOD_BEGINS_AT,
    floodOf,
    newAlarms,
    TEN_MINUTES,
  } from './performance';
  import { matchesSearch } from './search';
  import { timeOf } from '../../data/journal';

  interface Props {
    page: AppState;
    /** Newest first. */
    journal: readonly AlarmJournalEntry[];
    isReadOnly: boolean;
  }
  let { page, journal, isReadOnly }: Props = $props();

  /**
   * How long the list ignores clicks after it has changed, in ms. A user cannot abort a click that
   * quickly, and would hit another alarm.
   */
  const CLICK_GUARD_MS = 300;

  let list = $state<List>();
  let expandedGroups = $state.raw<ReadonlySet<string>>(new Set());
  let ticked = $state.raw<ReadonlyMap<string, AlarmStatus>>(new Map());
  let inView = $state.raw<ReadonlySet<string>>(new Set());
  let hasMoved = $state(false);
  let bulkComment = $state('');
  let search = $state('');

  const annunciated = $derived(page.alarms.all.filter(isAnnunciated));
  const choice = $derived(parseMatrixFilter(page.address.route.filter));
  const chosen = $derived(page.address.route.subject);
  const nowMs = $derived(Math.floor(page.site.ms / 5_000) * 5_000);
  const recent = $derived(journal.filter((entry) => timeOf(entry) > nowMs - TEN_MINUTES));
  const flood = $derived(floodOf(journal, nowMs));
  const matching = $derived(
    annunciated.filter(
      (alarm) => isWithin(alarm, choice) && matchesSearch(alarm, search, page.config.site),
    ),
  );
  const activeFirst = $derived([...matching].sort((a, b) => Number(b.active) - Number(a.active)));
  const groups = $derived(groupsOf(activeFirst, flood !== undefined, expandedGroups, chosen));
  const shown = $derived(groups.flatMap((group) => group.shown));

  const canAcknowledge = (alarm: AlarmStatus) =>
    !alarm.acknowledged && !page.access.denial('AcknowledgeAlarm', responsePathsOf(alarm));
  /** A condition that has ended needs no response, so these include the hidden ones. */
  const cleared = $derived(matching.filter((alarm) => !alarm.active && canAcknowledge(alarm)));

  /**
   * The alarms for bulk acknowledgement: the ticked ones as they were when ticked, or else the
   * fully visible ones. Hidden alarms are never included.
   */
  const bulk = $derived.by(() => {
    const unacknowledged = shown.filter(canAcknowledge);
    const tickedAlarms = unacknowledged.flatMap(({ alarm }) => ticked.get(alarm) ?? []);
    return tickedAlarms.length > 0
      ? { scopeLabel: 'ticked', alarms: tickedAlarms }
      : { scopeLabel: 'in view', alarms: unacknowledged.filter(({ alarm }) => inView.has(alarm)) };
  });

  const order = $derived(shown.map(({ alarm, occurrence }) => `${alarm}#${occurrence}`).join());
  $effect(() => {
    void order;
    hasMoved = true;
    return page.timer.after(CLICK_GUARD_MS, () => (hasMoved = false));
  });

  async function acknowledge(alarms: readonly AlarmStatus[]) {
    if (hasMoved) return;
    ticked = new Map();
    const results = await Promise.all(
      alarms.map((alarm) => page.alarms.acknowledge(alarm, page.operator.actor, bulkComment)),
    );
    if (results.every(Boolean)) bulkComment = '';
  }

  function showAll() {
    search = '';
    page.address.go({ filter: '' });
  }

  function choose(subject: string) {
    page.address.go({ subject });
  }

  async function onKey(event: KeyboardEvent) {
    if (isTyping(event) || !page.operator.hasKeys) return;
    const action = isReadOnly ? undefined : actionOf(event, ALARMS);
    const step = { next: 1, previous: -1 }[actionOf(event, ROWS) as string];
    if (action === 'acknowledge') list?.acknowledge();
    else if (action === 'acknowledge more' && ticked.size > 0) void acknowledge(bulk.alarms);
    else if (action === 'shelve') list?.shelve();
    else if (step !== undefined) {
      const at = shown.findIndex(({ alarm }) => alarm === chosen);
      const next = shown[at < 0 ? 0 : Math.max(0, Math.min(shown.length - 1, at + step))];
      if (next) choose(next.alarm);
      await tick();
      list?.reveal();
    } else if (actionOf(event, ROWS) === 'leave') choose('');
    else return;
    event.preventDefault();
  }
</script>

<svelte:window onkeydown={onKey} />

{#if flood}<FloodCard {page} {flood} onopen={choose} />{/if}
<div class={['two', { moved: hasMoved, flood }]}>
  <div class="side">
    <Matrix
      alarms={annunciated}
      segments={page.site.cluster?.segments.map(({ name }) => name) ?? []}
      {choice}
      onchoose={(choice) => page.address.go({ filter: formatMatrixFilter(choice), subject: '' })}
    />
    {#if !page.access.isRemote}<section class="card counts" aria-label="Last 10 min">
        <h2>Last 10 min</h2>
        <dl>
          <dt>New alarms</dt>
          <dd>{newAlarms(recent).length}</dd>
          <dt class="quiet">Flood threshold</dt>
          <dd class="quiet">{FLOOD_BEGINS_AT}</dd>
          <dt>Chattering</dt>
          <dd>{chatteringAlarms(recent).length}</dd>
        </dl>
      </section>{/if}
  </div>
  <section class="card list" aria-label="Active alarms">
    {#if annunciated.length > 0 || search}
      <div class="several">
        <input
          type="search"
          aria-label="Search the alarms"
          placeholder="Search"
          autocomplete="off"
          bind:value={search}
        />
        {#if !isReadOnly && (bulk.alarms.length > 1 || cleared.length > 1 || bulkComment)}
          <input
            aria-label="Action taken for all"
            placeholder="Action taken"
            autocomplete="off"
            maxlength="500"
            bind:value={bulkComment}
          />
          <button disabled={cleared.length === 0} onclick={() => void acknowledge(cleared)}>
            Acknowledge all cleared
          </button>
        {/if}
        {#if !isReadOnly && bulk.alarms.length > 1}
          <button onclick={() => void acknowledge(bulk.alarms)}>
            Acknowledge the {bulk.alarms.length}
            {bulk.scopeLabel}
          </button>
        {/if}
      </div>
    {/if}
    {#if shown.length === 0 && groups.every(({ count }) => count === 0)}
      <Empty
        icon="alarm"
        title={annunciated.length === 0 ? quietTitleOf(page.alarms.all) : 'No alarm matches.'}
      >
        {#if annunciated.length > 0}<button onclick={showAll}>
            Show all {annunciated.length}
          </button>{/if}
      </Empty>
    {:else}
      <List
        {page}
        {groups}
        {chosen}
        {isReadOnly}
        {ticked}
        bind:this={list}
        onchoose={choose}
        onmore={(name) => (expandedGroups = new Set([...expandedGroups, name]))}
        ontick={(next) => (ticked = next)}
        onview={(next) => (inView = next)}
      />
    {/if}
  </section>
</div>

<style>
  .two {
    display: grid;
    grid-template-columns: 272px minmax(0, 1fr);
    align-items: start;
    gap: 10px;
  }
  .side {
    display: grid;
    gap: 10px;
  }
  .list {
    container-type: inline-size;
  }
  .several {
    display: flex;
    flex-wrap: wrap;
    justify-content: flex-end;
    gap: 6px;
  }
  .several input {
    flex: 1 1 90px;
    min-width: 0;
    max-width: 260px;
  }
  .several [type='search'] {
    margin-right: auto;
  }
  .moved .list :global(button) {
    pointer-events: none;
  }
  dl {
    display: grid;
    grid-template-columns: 1fr max-content;
    gap: 2px 8px;
  }
  dd {
    text-align: right;
    font-weight: 700;
  }
  /* Keep the matrix visible beside a long list. */
  @media (min-width: 700px) {
    .side {
      position: sticky;
      top: 0;
    }
  }
  @media (max-width: 699px) {
    .two {
      grid-template-columns: minmax(0, 1fr);
    }
    /* The matrix fills a phone's screen, so it comes first only in a flood. */
    .two:not(.flood) .list {
      order: -1;
    }
    .counts {
      display: none;
    }
  }
</style>
