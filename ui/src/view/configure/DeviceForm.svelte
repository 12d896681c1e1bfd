<!--
  Adds or changes a device. A probe shows its live values, from which the user picks new tags.
-->
<script lang="ts">
  import { untrack } from 'svelte';
  import { titleOf } from '../../format/alarm';
  import Link from '../parts/Link.svelte';
  import { SiteChange } from './change.svelte';
  import type { Editing } from './context';
  import EditLink from './EditLink.svelte';
  import { type Edit, editsOf } from './edits';
  import Fields, { type Edited } from './Fields.svelte';
  import Form from './Form.svelte';
  import Groups from './Groups.svelte';
  import { DEVICE_LAYOUT } from './layouts';
  import Loaded from './Loaded.svelte';
  import NameField from './NameField.svelte';
  import { Probe } from './probe.svelte';
  import ProbePanel from './ProbePanel.svelte';
  import { itemsOf, keepKnown, type Table } from './schema';

  let { editing }: { editing: Editing } = $props();
  const { page, api, schema } = untrack(() => editing);

  const REGISTERS = [
    'Registers',
    'holding:0..9',
    'As in the manual, with commas between them. Example: 30001, 40011-40014, input:0-2',
  ] as const;
  /**
   * The drivers that have a probe, with their usual port and the texts of their query.
   */
  const DRIVERS: Record<
    string,
    { text: string; port: number; prompt: readonly [string, string, string] }
  > = {
    'modbus-tcp': { text: 'Modbus TCP', port: 502, prompt: REGISTERS },
    'modbus-rtu': { text: 'Modbus RTU over TCP', port: 4001, prompt: REGISTERS },
    scpi: {
      text: 'SCPI',
      port: 5025,
      prompt: ['Query', '*IDN?', 'A query from the manual, such as MEAS:VOLT?'],
    },
    line: {
      text: 'Other text protocol',
      port: 4001,
      prompt: ['Query', '', 'It is sent once. Use one that only reads.'],
    },
    mqtt: {
      text: 'MQTT',
      port: 1883,
      prompt: ['Topic filter', '#', 'Such as weather/#. Topics appear as messages arrive.'],
    },
    opcua: {
      text: 'OPC UA',
      port: 4840,
      prompt: ['Nodes', '', 'Node ids with commas, or nothing for all.'],
    },
    epics: {
      text: 'EPICS',
      port: 5064,
      prompt: ['PVs', 'BL:E, BL:E.RBV', 'The names of PVs, separated by commas.'],
    },
    secop: {
      text: 'SECoP',
      port: 10767,
      prompt: ['Modules', '', 'Modules with commas, or nothing for all.'],
    },
  };
  /** The most tags that are listed. The Tags page leads to the others. */
  const TAGS_MAX = 60;
  /** The keys that apply to a computed device, which has no connection. */
  const COMPUTED_KEYS = ['segment', 'description', 'poll', 'comm_priority'];

  const existing = page.address.route.subject;
  const segments = Object.keys(page.config.site?.segments ?? {});
  const change = new SiteChange(api, page.timer, existing ? ['devices', existing] : undefined);
  if (!existing) change.draft = { driver: 'modbus-tcp', segment: segments[0] ?? 'lab' };
  const probe = new Probe(api, page.timer);
  let name = $state(existing);

  const driver = $derived(DRIVERS[String(change.draft['driver'])]);
  const schemaOf = (table: Table) => schema.definitions?.[`device-${table['driver']}`] ?? {};
  const path = $derived(['devices', name]);
  const devicePath = $derived(`${change.draft['segment']}/${name}`);
  const tagNames = $derived(
    existing ? Object.keys(page.config.site?.devices[existing]?.tags ?? {}) : [],
  );
  const missingKeys = $derived(
    Object.entries(probe.response?.deviceKeys ?? {}).filter(
      ([key, text]) => change.draft[key] !== text,
    ),
  );

  /** The device as the probe needs it. An address without a port gets the driver's usual one. */
  const device = $derived.by(() => {
    const { address } = change.draft;
    return typeof address === 'string' && driver && !address.includes(':')
      ? { ...change.draft, address: `${address}:${driver.port}` }
      : change.draft;
  });

  function onchange(table: Table) {
    if (['driver', 'address', 'unit_id'].some((key) => table[key] !== change.draft[key]))
      probe.stop();
    if (table['driver'] !== change.draft['driver'])
      [probe.sources, probe.response, probe.error] = [[], undefined, ''];
    change.draft = keepKnown(table, schemaOf(table));
  }

  function propose() {
    const segment = String(device['segment']);
    const edits: Edit[] = segments.includes(segment)
      ? []
      : [{ path: ['segments', segment], value: {}, isNew: true }];
    edits.push(
      ...(existing
        ? editsOf(path, change.original ?? {}, device)
        : [{ path, value: device, isNew: true }]),
    );
    edits.push(
      ...probe.picked.map(([tag, value]) => ({
        path: [...path, 'tags', tag],
        value,
        isNew: existing !== '',
      })),
    );
    return { edits };
  }

  const isModbus = $derived(String(change.draft['driver']).startsWith('modbus'));
  const layout = $derived({
    ...DEVICE_LAYOUT,
    main: DEVICE_LAYOUT.main.flatMap((key) =>
      key === 'address' && isModbus ? [key, 'unit_id'] : [key],
    ),
  });

  function applies(key: string): boolean {
    if (change.draft['driver'] === 'computed') return COMPUTED_KEYS.includes(key);
    return isModbus || !['simulate', 'quirk'].includes(key);
  }

  const edited: Edited = $derived({
    path: 'device',
    schema: existing
      ? { ...schemaOf(change.draft), required: ['segment'] }
      : schemaOf(change.draft),
    table: change.draft,
    onchange,
    applies,
    custom: {
      driver: { options: Object.entries(DRIVERS).map(([name, { text }]) => [name, text]) },
      segment: segments.length > 0 ? { options: segments.map((name) => [name, name]) } : {},
    },
    problems: change.problems,
  });

  $effect(() => probe.stop);
  // The probe's own connection must be closed before an owner opens one.
  $effect(() => (change.phase === 'reviewing' ? untrack(probe.stop) : undefined));
</script>

{#snippet probing()}
  {#if driver}
    {#key driver}
      <ProbePanel
        {probe}
        {device}
        prompt={driver.prompt}
        tagSchema={itemsOf(schemaOf(device).properties?.['tags'])}
        takenNames={change.phase === 'editing' ? tagNames : []}
        canProbe={!editing.denial && device['address'] !== undefined}
      />
    {/key}
  {/if}
  {#each missingKeys as [key, text] (key)}
    <p class="toolbar">
      The server reports the {key.replace('_', ' ')} <code>{text}</code>
      <button onclick={() => (change.draft = { ...change.draft, [key]: text })}>Use it</button>
    </p>
  {/each}
{/snippet}

<Loaded {editing} {change} isNew={!existing}>
  <Form
    {editing}
    {change}
    title={existing || 'New device'}
    subtitle={existing
      ? devicePath
      : 'Enter its address, probe it, and tick the values that you need.'}
    {propose}
    removable={existing ? path : undefined}
    back={{ tab: 'devices', subject: '' }}
    next={{ text: 'Go to the device', to: { page: 'devices', subject: devicePath } }}
    aside={driver && probing}
    asideHasFields
  >
    <Fields {...edited} names={layout.main.filter((key) => !existing || key !== 'driver')}>
      {#if !existing}
        <NameField
          bind:name
          example="chiller-3"
          taken={change.phase === 'editing' ? Object.keys(page.config.site?.devices ?? {}) : []}
          separator="-"
          ontitle={(title) =>
            onchange({ ...change.draft, description: change.draft['description'] ?? title })}
        />
      {/if}
    </Fields>
    {#if existing}
      <p class="caption">Tags</p>
      <div class="toolbar">
        {#each tagNames.slice(0, TAGS_MAX) as name (name)}
          {const tag = $derived(`${change.original?.['segment']}/${existing}/${name}`)}
          <Link {page} to={{ tab: 'tag', subject: tag }} class="button">
            {titleOf(tag, page.config.site)}
          </Link>
        {/each}
        {#if tagNames.length > TAGS_MAX}<Link {page} to={{ page: 'tags', filter: existing }}>
            All {tagNames.length} tags
          </Link>{/if}
        <EditLink
          {page}
          form="tag"
          subject="{change.original?.['segment']}/{existing}"
          class="button ghost"
        >
          Add a tag by hand
        </EditLink>
      </div>
    {/if}
    <Groups {...edited} {layout} />
  </Form>
</Loaded>
