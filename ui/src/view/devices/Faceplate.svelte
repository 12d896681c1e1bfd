<!-- One device's faceplate: a plot and its alarms, above its controls and readings. -->
<script lang="ts">
  import { isWritable } from '../../command/entry';
  import { isRampActive } from '../../command/ramp';
  import { devicesOfAlarm, trippedInterlockOf } from '../../data/alarm-equipment';
  import { worstFirst } from '../../data/alarms';
  import { isBookkeeping } from '../../data/bookkeeping';
  import { leadingGroupOf, rankedTags } from '../../data/importance';
  import { Access } from '../../gen/labkeeper/v1/site_pb.js';
  import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import EditLink from '../configure/EditLink.svelte';
  import TagAlarms from '../configure/TagAlarms.svelte';
  import AddNote from '../logbook/AddNote.svelte';
  import PinnedNotes from '../logbook/PinnedNotes.svelte';
  import ArrayPlot from '../parts/ArrayPlot.svelte';
  import Icon from '../parts/Icon.svelte';
  import Link from '../parts/Link.svelte';
  import Panel from '../parts/Panel.svelte';
  import Trend from '../parts/Trend.svelte';
  import DeviceProgram from '../runs/DeviceProgram.svelte';
  import { isBuiltInTag, RUNS_LEVEL } from '../runs/runs';
  import AddToScreen from '../screens/AddToScreen.svelte';
  import { describeTag } from '../../format/alarm';
  import Connection from './Connection.svelte';
  import DeviceAlarm from './DeviceAlarm.svelte';
  import TagControl from './TagControl.svelte';
  import Interlocks from './Interlocks.svelte';
  import { measurementOf } from './pairs';
  import ProgramRun from './ProgramRun.svelte';
  import Readings from './Readings.svelte';

  interface Props {
    page: AppState;
    /** "segment/device", or the device's name alone. */
    device: string;
    onclose: () => void;
  }
  let { page, device, onclose }: Props = $props();

  /**
   * Maximum number of tag controls, about two screens. A device with more shows only the tags that
   * are selected, changing or held.
   */
  const CONTROLS_MAX = 8;

  const name = $derived(device.split('/').at(-1) ?? '');
  $effect(() => page.tags.subscribe([`${device.includes('/') ? device : `*/${device}`}/*`]));

  const { site } = $derived(page.config);
  const ranks = $derived(
    new Map(
      (site ? rankedTags(site) : [])
        .filter((tag) => tag.device === name)
        .map((tag, i) => [tag.path, i]),
    ),
  );
  const rankOf = ({ tag }: TagReading) => ranks.get(tag) ?? ranks.size;
  const readings = $derived(
    (page.tags.snapshots >= 0 ? page.tags.store.readings : [])
      .filter(({ tag }) => tag.split('/')[1] === name)
      .sort((a, b) => (a.tag < b.tag ? -1 : 1)),
  );
  const path = $derived(readings[0]?.tag.split('/').slice(0, 2).join('/') ?? device);
  const config = $derived(page.config.site?.devices[name]);
  const isProcedure = $derived(
    page.config.isProcedure(path) && page.replayMs === undefined && !page.access.isRemote,
  );
  /** Without a form, a program is started through its tags. */
  const hasForm = $derived(
    isProcedure && !!config?.tags['run_record'] && (page.site.cluster?.level ?? 0) >= RUNS_LEVEL,
  );
  const isAction = ({ tag }: TagReading) => page.config.tagOf(tag)?.action !== undefined;
  const isInForm = (reading: TagReading) =>
    hasForm && (isBuiltInTag(reading.tag) || (isWritable(reading) && !isAction(reading)));
  /** Of a program's bookkeeping, only these tags tell a user how its run goes. */
  const RUN_TAGS = ['running', 'state', 'step'];
  const isHidden = ({ tag }: TagReading) =>
    isBookkeeping(tag, page.config.site) &&
    !RUN_TAGS.includes(tag.split('/')[2] ?? '') &&
    tag !== page.address.route.subject;
  /** The tags under Readings. An action that cannot be read has only its control. */
  const listed = $derived(
    readings
      .filter(
        (each) =>
          !isInForm(each) && !isHidden(each) && !(isAction(each) && each.access === Access.WRITE),
      )
      .sort((a, b) => rankOf(a) - rankOf(b)),
  );

  const { subject } = $derived(page.address.route);
  const leading = $derived(site ? leadingGroupOf(site, name) : []);
  /** The tag whose history is shown. An alarm does not change it, because that could move a control. */
  const shown = $derived(
    listed.find(({ tag }) => tag === subject) ??
      listed.find(({ tag }) => tag === leading[0]) ??
      listed.find(({ type }) => type !== 'bool' && !type.startsWith('string')) ??
      listed[0],
  );

  const shownTag = $derived(shown?.tag ?? '');

  const writable = $derived(
    readings
      .filter(
        (each) =>
          isWritable(each) && !page.config.isCheckpoint(each.tag) && (!isInForm(each) || each.hold),
      )
      .sort((a, b) => Number(!measurementPathOf(a.tag)) - Number(!measurementPathOf(b.tag))),
  );
  const parameters = $derived(
    readings.filter((each) => isInForm(each) && !isBuiltInTag(each.tag) && !each.hold),
  );
  const isParameterChosen = $derived(parameters.some(({ tag }) => tag === subject));
  const isChangingOrHeld = ({ tag, ramp, hold }: TagReading) =>
    page.commands.flows.has(tag) || isRampActive(ramp) || hold !== undefined;
  function measurementPathOf(tag: string): string | undefined {
    const measurement = config && measurementOf(tag.slice(path.length + 1), config);
    return measurement && `${path}/${measurement}`;
  }
  const controlTags = $derived(
    writable.length <= CONTROLS_MAX
      ? writable
      : writable.filter(
          (each) => each.tag === subject || isChangingOrHeld(each) || !listed.includes(each),
        ),
  );
  const alarms = $derived(
    worstFirst(page.alarms.all).filter((alarm) => devicesOfAlarm(alarm).includes(name)),
  );

  let controls = $state<Record<string, TagControl>>({});
  let table = $state<Readings>();

  export function focus(): void {
    table?.focus();
  }
</script>

<div class="toolbar">
  <Link {page} to={{ subject: '' }} class="button ghost icon" title="All devices">
    <Icon name="left" /><span class="sr-only">All devices</span>
  </Link>
  <div class="title">
    <h2 class="page-title">{name}</h2>
    <span class="quiet">{config?.description}</span>
  </div>
  <span class="links">
    <EditLink {page} form="device" subject={name} class="button ghost">Configure</EditLink>
    <Link {page} to={{ page: 'logbook', subject: path }} class="button ghost">Logbook</Link>
    <Link {page} to={{ page: 'audit', filter: `/${name}` }} class="button ghost">Audit log</Link>
    {#if readings.length > 0}<AddNote {page} about={[path]} />{/if}
  </span>
</div>
{#if readings.length === 0 && config && Object.keys(config.tags).length === 0}
  <p class="quiet">This device has no tags. Add them under Configure.</p>
{:else if readings.length === 0}
  <p class="quiet">{page.tags.loaded ? 'The site has no such device.' : 'Not received yet.'}</p>
{:else}
  <PinnedNotes {page} device={path} />
  {#if hasForm}{#key path}<DeviceProgram {page} device={path} />{/key}{/if}
  {#if isProcedure}{#key path}<ProgramRun {page} device={path} />{/key}{/if}
  <div class="face">
    <div>
      {#if shown}
        {const title = $derived(describeTag(shown.tag, site).displayName)}
        <section class="card plot" aria-label={shown.isArray ? title : 'History'}>
          {#if shown.isArray}<h2>{title}</h2>
            <ArrayPlot {page} tag={shownTag} />
          {:else}<Trend
              {page}
              tag={shownTag}
              others={shownTag !== subject && shownTag === leading[0] ? leading.slice(1) : []}
            />{/if}
          <TagAlarms {page} tag={shownTag}><AddToScreen {page} tag={shownTag} /></TagAlarms>
        </section>
      {/if}
    </div>
    <!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
    <div
      class={[
        'state',
        {
          beside: shown,
          tripped: alarms.some((alarm) => alarm.active && trippedInterlockOf(alarm)),
        },
      ]}
      tabindex="0"
      role="group"
      aria-label="Alarms and interlocks"
    >
      <Panel title="Alarms">
        {#each alarms as alarm (alarm.alarm)}<DeviceAlarm {page} {alarm} />
        {:else}<p class="quiet">
            {page.alarms.query.error || !page.alarms.query.data ? 'Unknown.' : 'None.'}
          </p>{/each}
      </Panel>
      {#if page.replayMs === undefined}<Interlocks {page} device={path} />
      {:else}<p class="card quiet">
          The state of interlocks, ramps and control is not recorded. Operations on them are in the
          audit log.
        </p>{/if}
    </div>
    <div>
      {#each controlTags as { tag } (tag)}
        <TagControl
          {page}
          {tag}
          measurement={measurementPathOf(tag)}
          onleave={() => table?.focus()}
          bind:this={controls[tag]}
        />
      {/each}
      {#if controlTags.length < writable.length}
        <p class="quiet">{writable.length} tags can be written. Choose one under Readings.</p>
      {/if}
      {#if parameters.length > 0}
        <details class="card" open={isParameterChosen}>
          <summary>Defaults of the form, and inputs during a run</summary>
          {#each parameters as { tag } (tag)}<TagControl {page} {tag} onleave={() => {}} />{/each}
        </details>
      {/if}
    </div>
    <div>
      {#if listed.length > 0}
        <Panel title="Readings">
          <Readings
            {page}
            readings={listed}
            chosen={subject}
            onopen={() => void controls[subject]?.start()}
            {onclose}
            bind:this={table}
          />
        </Panel>
      {/if}
      <Connection {page} device={path} {readings} {config} />
    </div>
  </div>
{/if}

<style>
  .title {
    flex: 1 1 240px;
    display: flex;
    flex-wrap: wrap;
    align-items: baseline;
    gap: 0 10px;
  }
  .links {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 4px;
  }
  .face {
    display: grid;
    grid-template-columns: minmax(0, 1.62fr) minmax(0, 1fr);
    gap: 10px;
  }
  .face > div {
    display: flex;
    flex-direction: column;
    gap: 10px;
  }
  .plot {
    display: flex;
    flex-direction: column;
    gap: 6px;
  }
  /* A trip and its Reset come before its alarms. */
  .tripped > :global(:last-child) {
    order: -1;
  }
  /* The plot sets the height, so that a new alarm moves no control. */
  @media (min-width: 700px) {
    .beside {
      height: 0;
      min-height: 100%;
      overflow-y: auto;
    }
    .beside > :global(*) {
      flex: none;
    }
  }
  summary {
    font-weight: 600;
    cursor: pointer;
  }
  details > :global(section) {
    margin-top: 8px;
  }
  @media (max-width: 699px) {
    .face {
      grid-template-columns: minmax(0, 1fr);
    }
    .state {
      order: -1;
    }
  }
  @media (max-width: 499px) {
    .links {
      flex: 1;
      justify-content: space-between;
      gap: 0;
    }
    .links > :global(a.button) {
      padding-inline: 3px;
    }
  }
</style>
