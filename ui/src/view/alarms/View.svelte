<!-- The alarms page: active, shelved and out-of-service alarms, history and performance. -->
<script lang="ts" module>
  import { ALARMS } from '../keys';

  export const title = 'Alarms';
  export const digit = 5;
  export const audience = 'viewers';
  export const listsAlarms = true;
  export const keys = [ALARMS];
</script>

<script lang="ts">
  import { isAnnunciated } from '../../data/alarms';
  import { Query } from '../../state/query.svelte';
  import type { AppState } from '../../state/page.svelte';
  import Link from '../parts/Link.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import Tabs from '../parts/Tabs.svelte';
  import Active from './Active.svelte';
  import Suppressed from './Suppressed.svelte';
  import History from './History.svelte';
  import { Journal } from '../../data/journal';
  import Performance from './Performance.svelte';
  import SoundBar from './SoundBar.svelte';
  import { longWindowNamed } from '../windows';

  let { page }: { page: AppState } = $props();

  /** Polling interval of the journal, which is also used to detect floods. */
  const EVERY_MS = 2_000;
  const isReadOnly = $derived(!page.isOperable);

  const alarms = $derived(page.alarms.all);
  const shelved = $derived(alarms.filter(({ state }) => state === 'shelved'));
  const inactive = $derived(
    alarms.filter(
      (alarm) => ['suppressed', 'out_of_service'].includes(alarm.state) || alarm.outOfServiceAsked,
    ),
  );
  const tabs = $derived([
    { name: '', text: `Active ${alarms.filter(isAnnunciated).length}` },
    { name: 'shelved', text: `Shelved ${shelved.length}` },
    { name: 'out', text: `Out of service ${inactive.length}` },
    ...(page.access.isRemote
      ? []
      : [
          { name: 'history', text: 'History' },
          { name: 'performance', text: 'Performance' },
        ]),
  ]);
  const tab = $derived(page.address.route.tab);

  const journalCache = $derived(new Journal(page.client.listAlarmJournal));
  const backMs = $derived(
    longWindowNamed(['history', 'performance'].includes(tab) ? page.address.route.window : '1 h')
      .ms,
  );
  const journal = $derived(
    new Query(() => journalCache.read(page.site.live() - backMs), page.timer, EVERY_MS),
  );
  $effect(() => {
    void backMs;
    return journal.start();
  });
</script>

<div class="bar">
  <Tabs
    label="Which alarms"
    options={tabs}
    chosen={tab}
    onchoose={(tab) => page.address.go({ tab, subject: '', filter: '' })}
  />
  {#if page.isOperable}<Link {page} to={{ page: 'configure' }}>All alarms and limits</Link>{/if}
  {#if page.isOperable}<SoundBar {page} />{/if}
</div>
{#if tab === 'history'}
  <QueryResult query={journal} subject="The journal">
    {#snippet children(entries)}<History {page} {entries} />{/snippet}
  </QueryResult>
{:else if tab === 'performance'}
  <QueryResult query={journal} subject="The journal">
    {#snippet children(entries)}<Performance {page} {entries} />{/snippet}
  </QueryResult>
{:else}
  <QueryResult query={page.alarms.query} subject="The list of alarms">
    {#snippet children()}
      {#if tab === 'shelved'}<Suppressed
          {page}
          alarms={shelved}
          {isReadOnly}
          none="Nothing is shelved. To shelve an alarm, open it under Active."
        />
      {:else if tab === 'out'}<Suppressed
          {page}
          alarms={inactive}
          {isReadOnly}
          none="Everything is in service, and nothing is suppressed."
        />
      {:else}<Active {page} journal={journal.data ?? []} {isReadOnly} />{/if}
    {/snippet}
  </QueryResult>
{/if}

<style>
  .bar {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: space-between;
    gap: 6px 12px;
  }
  /* The five tabs fit on one line of a phone. */
  @media (max-width: 499px) {
    .bar :global([role='group'] button) {
      padding-inline: 4px;
      font-size: 13px;
    }
  }
</style>
