<!-- Changes a tag, or adds one to a device without a probe. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { titleOf } from '../../format/alarm';
  import { SiteChange } from './change.svelte';
  import type { Editing } from './context';
  import { editsOf } from './edits';
  import Fields from './Fields.svelte';
  import Form from './Form.svelte';
  import Loaded from './Loaded.svelte';
  import NameField from './NameField.svelte';
  import Preview from './Preview.svelte';
  import { itemsOf } from './schema';

  let { editing }: { editing: Editing } = $props();
  const { page, api, schema } = untrack(() => editing);

  const USUAL = ['expr', 'title', 'description', 'unit', 'digits', 'decimals'];
  /** The keys that name a tag's source. Each driver has one of them. */
  const SOURCES = ['register', 'ask', 'topic', 'pv', 'node', 'parameter', 'expr'];

  const [segment = '', device = '', existing] = page.address.route.subject.split('/');
  let name = $state(existing ?? '');
  const path = $derived(['devices', device, 'tags', name]);
  const tag = $derived(`${segment}/${device}/${name}`);
  const change = new SiteChange(
    api,
    page.timer,
    existing ? ['devices', device, 'tags', existing] : undefined,
  );
  const tagSchema = itemsOf(
    schema.definitions?.[`device-${page.config.site?.devices[device]?.driver}`]?.properties?.[
      'tags'
    ],
  );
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
    <Fields
      schema={existing ? { ...tagSchema, required: [] } : tagSchema}
      table={change.draft}
      onchange={(table) => (change.draft = table)}
      usual={existing ? USUAL : [...SOURCES, 'type', ...USUAL]}
      hidden={['alarms']}
      problems={change.problems}
    >
      {#if !existing}<NameField bind:name placeholder="temperature" />{/if}
    </Fields>
    {#if hasNewFormula && name && change.phase === 'editing'}<Preview
        {editing}
        {edits}
        {tag}
      />{/if}
  </Form>
</Loaded>
