<!-- All devices by segment, with their worst alarm, connection state and owner. -->
<script lang="ts">
  import { type Column, MARK_DIGITS } from '../../data/columns';
  import { bestFirst } from '../../data/search';
  import { describeLiveAlarm, priorityOf } from '../../format/alarm';
  import { GLYPHS } from '../../format/quality';
  import type { AppState } from '../../state/page.svelte';
  import EditLink from '../configure/EditLink.svelte';
  import Filter from '../parts/Filter.svelte';
  import Link from '../parts/Link.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import Table from '../parts/Table.svelte';
  import { trustNow } from '../tags/reading';
  import { type Device, devicesOf, NO_TAGS } from './devices';

  interface Props {
    page: AppState;
    chosen: string;
    onchoose: (device: string) => void;
    onopen: () => void;
  }
  let { page, chosen, onchoose, onopen }: Props = $props();

  type Name = 'device' | 'health' | 'alarm' | 'owner' | 'about';

  /** Width of a letter relative to a bold digit, which is the unit of column widths. */
  const LETTER_WIDTH = 0.85;

  let table = $state<Table<(typeof devices)[number], Name>>();

  // A device's health is derived from its tags.
  $effect(() => page.tags.subscribe());

  const quarantined = $derived(
    new Map(
      (page.site.cluster?.segments ?? []).flatMap((segment) =>
        segment.quarantined.map(({ device, reason }) => [device, reason]),
      ),
    ),
  );
  const all = $derived.by(() => {
    const [readings, now] = [
      page.tags.snapshots >= 0 ? page.tags.store.readings : [],
      page.site.ms,
    ];
    return devicesOf(
      readings,
      (id) => trustNow(page.tags.store, id, now),
      page.alarms.all,
      quarantined,
      page.config.site?.devices,
    );
  });
  const { filter } = $derived(page.address.route);
  const descriptionOf = $derived(
    (path: string) => page.config.site?.devices[path.split('/')[1] ?? '']?.description ?? '',
  );
  const devices = $derived(
    all.filter(({ path }) => {
      const text = `${path} ${descriptionOf(path)}`.toLowerCase();
      return filter
        .toLowerCase()
        .split(/\s+/)
        .every((word) => text.includes(word));
    }),
  );

  export function focus(): void {
    table?.focus();
  }

  function onFilterKey(event: KeyboardEvent): void {
    if (!['Enter', 'ArrowDown', 'Escape'].includes(event.key)) return;
    const [best] = bestFirst(devices, filter, ({ path }) => [path, path.split('/')[1] ?? '']);
    const keepsChosen = filter === '' && devices.some(({ path }) => path === chosen);
    if (event.key !== 'Escape' && best && !keepsChosen) onchoose(best.path);
    focus();
    event.preventDefault();
  }

  /** A device without tags has no reading that names its owner. */
  const segmentOwner = (segment = '') =>
    page.site.cluster?.segments.find(({ name }) => name === segment)?.owner;

  const alarmNameOf = ({ alarm }: Device) =>
    alarm ? describeLiveAlarm(alarm, page.config.site).displayName : '';
  const longest = (texts: readonly string[]) =>
    texts.reduce((max, { length }) => Math.max(max, length), 0);
  const columns = $derived<Column<Name>[]>([
    {
      name: 'device',
      title: 'Device',
      digits: 14,
      fullDigits: MARK_DIGITS + longest(all.map(({ path }) => path)) * LETTER_WIDTH,
      isNeverCut: true,
    },
    { name: 'health', title: 'Connection', digits: 2.7 + 'Invalid answer'.length * LETTER_WIDTH },
    {
      name: 'alarm',
      title: 'Most urgent alarm',
      digits: Math.max(20, MARK_DIGITS + longest(all.map(alarmNameOf)) * LETTER_WIDTH),
      hideOrder: 2,
    },
    {
      name: 'owner',
      title: 'Owner',
      digits: Math.max('Owner'.length, longest(all.map(({ owner }) => owner))) * LETTER_WIDTH,
      hideOrder: 3,
    },
    { name: 'about', title: 'Description', digits: 24, hideOrder: 1 },
  ]);
</script>

<section class="card" aria-label="Devices">
  <Filter {page} id="device-filter" placeholder="cryo chiller" onkeydown={onFilterKey}>
    <span class="quiet">
      {devices.length === all.length
        ? `${all.length} devices`
        : `${devices.length} of ${all.length} devices`}
    </span>
    <EditLink {page} form="device" class="button">Add device</EditLink>
  </Filter>
  <Table
    label="Devices"
    {columns}
    rows={devices}
    idOf={({ path }) => path}
    {chosen}
    {onchoose}
    {onopen}
    opensOnClick
    bind:this={table}
  >
    {#snippet cells({ path, health, alarm, owner }, visibleColumns)}
      {const [segment, name] = $derived(path.split('/'))}
      {const priority = $derived(alarm && priorityOf(alarm.priority))}
      <span role="rowheader" class="name">
        <Link {page} to={{ subject: path }} tabindex={-1}>
          <span class="quiet">{segment}/</span><b>{name}</b>
        </Link>
        {#if !visibleColumns.has('alarm') && alarm && priority}<PriorityMark
            {priority}
            unacknowledged={!alarm.acknowledged}
          />{/if}
      </span>
      <span role="gridcell" class="health {health.trust}">
        {#if GLYPHS[health.trust]}<span class="mark {health.trust}" aria-hidden="true">
            {GLYPHS[health.trust]}
          </span>{/if}{health.text}
      </span>
      {#if visibleColumns.has('alarm')}
        <span role="gridcell" class="alarm">
          {#if alarm && priority}<PriorityMark
              {priority}
              unacknowledged={!alarm.acknowledged}
            />{describeLiveAlarm(alarm, page.config.site).displayName}{/if}
        </span>
      {/if}
      {#if visibleColumns.has('owner')}<span role="gridcell" class="quiet">
          {(health === NO_TAGS ? segmentOwner(segment) : owner) || 'none'}
        </span>{/if}
      {#if visibleColumns.has('about')}<span role="gridcell" class="quiet cut" data-prose>
          {descriptionOf(path)}
        </span>{/if}
    {/snippet}
    {#snippet none()}{!page.tags.loaded
        ? 'Not received yet.'
        : all.length > 0
          ? 'No device matches.'
          : 'The site has no devices.'}{/snippet}
  </Table>
</section>

<style>
  section {
    flex: 1;
    display: flex;
    flex-direction: column;
    min-height: 200px;
    padding: 0;
  }
  .name,
  .alarm,
  .health {
    display: flex;
    align-items: center;
    gap: 8px;
    min-width: 0;
  }
  .name :global(a) {
    overflow: hidden;
    text-overflow: ellipsis;
    text-decoration: none;
  }
  .name :global(a:hover) {
    text-decoration: underline;
  }
  .alarm,
  .cut {
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .health.good {
    color: var(--ink2);
  }
  .health.bad {
    color: var(--bad);
  }
  .health.uncertain {
    color: var(--p2);
  }
</style>
