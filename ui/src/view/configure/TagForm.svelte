<!-- Changes a tag, or adds one to a device without a probe. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { titleOf } from '../../format/alarm';
  import { SiteChange } from './change.svelte';
  import type { Editing } from './context';
  import { editsOf } from './edits';
  import Field from './Field.svelte';
  import Fields, { type Edited } from './Fields.svelte';
  import Form from './Form.svelte';
  import Groups from './Groups.svelte';
  import { SOURCE_KEYS, TAG_LAYOUT, VALUE_KEYS } from './layouts';
  import Loaded from './Loaded.svelte';
  import NameField from './NameField.svelte';
  import Preview from './Preview.svelte';
  import { itemsOf, type Table } from './schema';
  import { appliesToTag, tagFields } from './tag-keys';
  import Writable from './Writable.svelte';

  let { editing }: { editing: Editing } = $props();
  const { page, api, schema } = untrack(() => editing);

  /** The lengths of a text that the site accepts, in bytes. */
  const LENGTH = { type: 'integer', minimum: 1, maximum: 250 };

  const [segment = '', device = '', existing] = page.address.route.subject.split('/');
  let name = $state(existing ?? '');
  const path = $derived(['devices', device, 'tags', name]);
  const tag = $derived(`${segment}/${device}/${name}`);
  const change = new SiteChange(
    api,
    page.timer,
    existing ? ['devices', device, 'tags', existing] : undefined,
  );
  const driver = page.config.site?.devices[device]?.driver ?? '';
  const tagSchema = itemsOf(schema.definitions?.[`device-${driver}`]?.properties?.['tags']);
  const siblings = $derived(Object.keys(page.config.site?.devices[device]?.tags ?? {}));
  /** The site lists the new tag as soon as it is saved. */
  const taken = $derived(change.phase === 'editing' ? siblings : []);

  const textLength = $derived(/^string\((\d+)\)$/.exec(String(change.draft['type']))?.[1]);
  /** The labels of a switch matter as much as the unit of a number. */
  const labels = $derived(change.draft['type'] === 'bool' ? ['labels'] : []);
  const edited: Edited = $derived({
    path: 'tag',
    schema: tagSchema,
    table: change.draft,
    onchange,
    applies: (key) => appliesToTag(driver, change.draft, key),
    custom: tagFields(driver, change.draft, siblings),
    problems: change.problems,
  });

  function onchange(table: Table) {
    const isOneBit = /^(coil|discrete):/.test(String(table['register']));
    change.draft = isOneBit && !table['type'] ? { ...table, type: 'bool' } : table;
  }

  const edits = $derived(
    existing
      ? editsOf(path, change.original ?? {}, change.draft)
      : [{ path, value: change.draft, isNew: true }],
  );
  const hasNewFormula = $derived(
    'expr' in change.draft &&
      ['expr', 'unit'].some((key) => change.draft[key] !== change.original?.[key]),
  );
</script>

<Loaded {editing} {change} isNew={!existing && tagSchema.properties !== undefined}>
  <Form
    {editing}
    {change}
    title={existing ? titleOf(tag, page.config.site) : `New tag of ${device}`}
    subtitle={page.address.route.subject}
    propose={() => ({ edits })}
    removable={existing ? path : undefined}
    back={{ tab: 'device', subject: device }}
    next={{ text: 'Go to the tag', to: { page: 'tags', subject: tag } }}
  >
    <Fields {...edited} names={['title']}>
      {#if !existing}
        <NameField
          bind:name
          example="temperature"
          {taken}
          separator="_"
          ontitle={(title) => onchange({ ...change.draft, title: change.draft['title'] ?? title })}
        />
      {/if}
    </Fields>
    <Fields {...edited} names={[...SOURCE_KEYS, ...VALUE_KEYS, ...labels]}>
      {#snippet after()}
        {#if textLength}
          <Field
            path="tag.length"
            label="Longest text (bytes)"
            schema={LENGTH}
            value={Number(textLength)}
            onchange={(length) =>
              length && onchange({ ...change.draft, type: `string(${length})` })}
          />
        {/if}
      {/snippet}
    </Fields>
    {#if hasNewFormula && name && change.phase === 'editing'}<Preview
        {editing}
        {edits}
        {tag}
      />{/if}
    {#if driver !== 'computed'}<Writable {...edited} {driver} />{/if}
    <Groups {...edited} layout={{ ...TAG_LAYOUT, main: [...TAG_LAYOUT.main, ...labels] }} />
  </Form>
</Loaded>
