<!-- The overview: the status, a card for each segment, the worst alarms, trends and activity. -->
<script lang="ts" module>
  import { SETPOINT } from '../keys';

  export const title = 'Overview';
  export const digit = 1;
  export const audience = 'viewers';
  export const listsAlarms = true;
  export const keys = [SETPOINT];
</script>

<script lang="ts">
  import { worstFirst } from '../../data/alarms';
  import { tagToOperate } from '../../data/alarm-target';
  import { tagOfAlarm } from '../../format/alarm';
  import type { AppState } from '../../state/page.svelte';
  import { actionOf, ROWS } from '../keys';
  import QueryResult from '../parts/QueryResult.svelte';
  import { phone } from '../parts/phone';
  import { steadyHeight } from '../parts/steady-height';
  import SetpointPanel from '../setpoint/SetpointPanel.svelte';
  import EmptyState from '../tags/EmptyState.svelte';
  import ActiveAlarms from './ActiveAlarms.svelte';
  import Activity from './Activity.svelte';
  import { keyTagsOf, tagsPerCard } from './key-tags';
  import KeyTrends from './KeyTrends.svelte';
  import Missed from './Missed.svelte';
  import Running from './Running.svelte';
  import StatusBanner from './StatusBanner.svelte';
  import Segment from './Segment.svelte';

  let { page }: { page: AppState } = $props();

  /** Maximum number of listed alarms. The alarms page has all of them. */
  const ALARMS_MAX = 8;

  const site = $derived(page.config.site);
  const segments = $derived(page.site.cluster?.segments ?? []);
  const alarms = $derived(worstFirst(page.alarms.all));
  let bannerAlarm = $state('');
  /** On a phone, the list is right below the banner, so it does not repeat the banner's alarm. */
  const listed = $derived(
    phone.current ? alarms.filter(({ alarm }) => alarm !== bannerAlarm) : alarms,
  );
  const segmentsWithTags = $derived(
    segments.map((segment) => ({
      segment,
      tags: site
        ? keyTagsOf(site, segment.name, page.alarms.byTag, tagsPerCard(segments.length))
        : [],
    })),
  );
  const chosen = $derived(page.address.route.subject);
  /**
   * Without a selection, the panel shows the tag to operate for the worst alarm, until the user
   * closes it.
   */
  let isClosed = $state(false);
  const worst = $derived(
    alarms.map((alarm) => tagToOperate(alarm, site)).find((tag) => tag !== '') ?? '',
  );
  /** The tag that the panel has opened by itself. It stays while its form is open. */
  let suggested = $state('');
  $effect.pre(() => {
    const stage = page.commands.flows.get(suggested)?.stage;
    if (stage !== 'editing' && stage !== 'review') suggested = worst;
  });
  const shown = $derived(chosen || (isClosed ? '' : suggested));
  const isReviewing = $derived(page.commands.flows.get(shown)?.stage === 'review');

  let cards = $state<HTMLElement>();
  let panel = $state<SetpointPanel>();
  const selectedRow = () => cards?.querySelector<HTMLElement>('[aria-current=true]');

  /** Enter selects a tag. A second Enter moves the focus to the panel. */
  function onKey(event: KeyboardEvent) {
    if (actionOf(event, ROWS) !== 'open' || event.target !== selectedRow()) return;
    event.preventDefault();
    void panel?.focusEntry();
  }

  function close() {
    isClosed = true;
    page.address.go({ subject: '' });
  }

  const selectorList = $derived(
    [
      ...segmentsWithTags.flatMap(({ tags }) => tags.map(({ tag }) => tag)),
      ...alarms.slice(0, ALARMS_MAX).map(({ alarm }) => tagOfAlarm(alarm)),
      shown,
    ]
      .filter((tag) => tag !== '')
      .sort()
      .join(' '),
  );
  $effect(() => page.tags.subscribe(selectorList === '' ? [] : selectorList.split(' ')));

  const isEmpty = $derived(
    page.site.cluster?.initialised === false || page.site.cluster?.siteVersion === 0n,
  );
</script>

{#if isEmpty}
  <EmptyState {page} />
{:else}
  <StatusBanner {page} onalarm={(alarm) => (bannerAlarm = alarm)} />
  <div class={['above', { phone: phone.current }]} {@attach isReviewing && steadyHeight}>
    <Missed {page} />
    {#if page.replayMs === undefined && !page.access.isRemote}<Running {page} />{/if}
    <!-- svelte-ignore a11y_no_static_element_interactions (keys bubble here from the links within) -->
    <div class="cards" bind:this={cards} onkeydown={onKey}>
      {#each segmentsWithTags as { segment, tags } (segment.name)}
        <Segment
          {page}
          {segment}
          {tags}
          subtitle={site?.segments[segment.name]?.description ?? ''}
          expandedTag={phone.current ? chosen : ''}
        />
      {/each}
      {#if !site}<QueryResult query={page.config.query} subject="The site configuration">
          {#snippet children()}{/snippet}
        </QueryResult>{/if}
    </div>
  </div>
  <div class={['below', { phone: phone.current }]}>
    <div class="alarms" {@attach isReviewing && steadyHeight}>
      <ActiveAlarms
        {page}
        alarms={listed}
        isRest={listed.length < alarms.length}
        limit={ALARMS_MAX}
      />
    </div>
    {#if shown && !phone.current}
      <aside aria-label="Selected tag">
        <SetpointPanel
          {page}
          tag={shown}
          bind:this={panel}
          onleave={() => selectedRow()?.focus()}
          onclose={close}
        />
      </aside>
    {:else if !page.access.isRemote}
      <aside class="activity" aria-label="Recent activity"><Activity {page} /></aside>
    {/if}
    <!-- The read-only view has no history. -->
    {#if !page.access.isRemote}<div class="trends"><KeyTrends {page} /></div>{/if}
  </div>
{/if}

<style>
  .above {
    flex: none;
    display: flex;
    flex-direction: column;
    gap: 10px;
  }
  .cards {
    display: grid;
    grid-template-columns: repeat(3, minmax(0, 1fr));
    gap: 10px;
  }
  /*
   * The alarms and the trends set the minimum height, and the panel beside them scrolls. The rows
   * have margins instead of a gap, because the list of alarms is often absent.
   */
  .below {
    flex: 1 0 auto;
    display: grid;
    grid-template:
      'alarms alarms side' auto 'trends trends side' 1fr / minmax(0, 1fr) minmax(0, 1fr)
      minmax(0, 1fr);
    column-gap: 10px;
    min-height: 240px;
  }
  .alarms {
    grid-area: alarms;
  }
  .alarms > :global(*) {
    margin-bottom: 10px;
  }
  .trends {
    grid-area: trends;
    display: flex;
  }
  aside {
    grid-area: side;
    position: relative;
  }
  aside > :global(*) {
    position: absolute;
    inset: 0;
  }
  .activity > :global(*) {
    overflow-y: auto;
  }
  @media (max-width: 1199px) {
    .cards {
      grid-template-columns: repeat(2, minmax(0, 1fr));
    }
    .below {
      flex: none;
      display: flex;
      flex-direction: column;
      min-height: 0;
    }
    aside,
    .trends {
      margin-bottom: 10px;
    }
    .activity {
      order: 1;
    }
    aside > :global(*) {
      position: static;
    }
  }
  /* On a phone alarms come first. */
  @media (max-width: 699px) {
    .phone {
      display: contents;
    }
    .phone > .alarms:empty,
    .phone > .trends:empty {
      display: none;
    }
    .phone > :is(.alarms, .trends, .activity) {
      flex: none;
      margin-bottom: 0;
    }
    .phone > .alarms > :global(*) {
      margin-bottom: 0;
    }
    .phone > .trends {
      order: 2;
    }
    .phone > .activity {
      order: 3;
    }
    .cards {
      order: 1;
      grid-template-columns: minmax(0, 1fr);
      gap: 8px;
    }
  }
</style>
