<!--
  Adds a computed tag, with a live preview. It goes to a computed device of its segment, which is
  added if there is none.
-->
<script lang="ts">
  import { untrack } from 'svelte';
  import TagPicker from '../parts/TagPicker.svelte';
  import { SiteChange } from './change.svelte';
  import type { Editing } from './context';
  import type { Edit } from './edits';
  import Field from './Field.svelte';
  import Fields, { type Edited } from './Fields.svelte';
  import Form from './Form.svelte';
  import Groups from './Groups.svelte';
  import { COMPUTED_LAYOUT } from './layouts';
  import NameField from './NameField.svelte';
  import Preview from './Preview.svelte';
  import { freeName, itemsOf } from './schema';
  import { appliesToTag, tagFields } from './tag-keys';

  let { editing }: { editing: Editing } = $props();
  const { page, api, schema } = untrack(() => editing);

  const deviceSchema = schema.definitions?.['device-computed'];
  const tagSchema = itemsOf(deviceSchema?.properties?.['tags']);
  const change = new SiteChange(api, page.timer);
  let name = $state('');
  let chosenSegment = $state('');

  const segments = $derived(Object.keys(page.config.site?.segments ?? {}));
  const expr = $derived(String(change.draft['expr'] ?? ''));
  /** By default, the segment of the first input. The tag then does not depend on another owner. */
  const segment = $derived(
    chosenSegment ||
      segments.find((name) => expr.match(/([\w.-]+)\/[\w.-]+\//)?.[1] === name) ||
      segments[0] ||
      '',
  );
  const devices = $derived(Object.entries(page.config.site?.devices ?? {}));
  const existing = $derived(
    devices.find(
      ([, it]) => it.segment === segment && Object.values(it.tags).some(({ expr }) => expr),
    )?.[0],
  );
  const device = $derived(
    existing ?? freeName(`${segment} computed`, Object.keys(page.config.site?.devices ?? {})),
  );
  const siblings = $derived(Object.keys(page.config.site?.devices[device]?.tags ?? {}));
  const previewName = $derived(freeName('preview', siblings));
  const edited: Edited = $derived({
    path: 'tag',
    schema: tagSchema,
    table: change.draft,
    onchange: (table) => (change.draft = table),
    applies: (key) => appliesToTag('computed', change.draft, key),
    custom: tagFields('computed', change.draft, siblings),
    problems: change.problems,
  });

  function editsFor(name: string): Edit[] {
    if (existing)
      return [{ path: ['devices', device, 'tags', name], value: change.draft, isNew: true }];
    return [
      { path: ['devices', device], value: { segment, driver: 'computed' }, isNew: true },
      { path: ['devices', device, 'tags', name], value: change.draft },
    ];
  }
</script>

<Form
  {editing}
  {change}
  title="New computed tag"
  subtitle="{segment}/{device}/{name || '…'}"
  propose={() => ({ edits: editsFor(name) })}
  back={{ tab: 'devices', subject: '' }}
  next={{ text: 'Go to the tag', to: { page: 'tags', subject: `${segment}/${device}/${name}` } }}
>
  <Field
    path="tag.expr"
    schema={tagSchema.properties?.['expr'] ?? {}}
    value={change.draft['expr']}
    onchange={(expr) => (change.draft = { ...change.draft, expr })}
    isRequired
  />
  <TagPicker
    {page}
    label="Insert a tag"
    onpick={(tag) => (change.draft = { ...change.draft, expr: `${expr} ${tag}`.trim() })}
  />
  {#if expr && change.phase === 'editing' && !editing.denial}
    <Preview {editing} edits={editsFor(previewName)} tag="{segment}/{device}/{previewName}" />
  {/if}
  <Fields {...edited} names={COMPUTED_LAYOUT.main}>
    <NameField
      bind:name
      example="heat_load"
      taken={change.phase === 'editing' ? siblings : []}
      separator="_"
      ontitle={(title) =>
        (change.draft = { ...change.draft, title: change.draft['title'] ?? title })}
    />
    {#snippet after()}
      <Field
        path="device.segment"
        schema={{ type: 'string' }}
        hint="Its owner computes the tag."
        options={segments.map((name) => [name, name])}
        value={segment}
        onchange={(value) => (chosenSegment = String(value))}
        isRequired
      />
    {/snippet}
  </Fields>
  <Groups {...edited} layout={COMPUTED_LAYOUT} />
</Form>
