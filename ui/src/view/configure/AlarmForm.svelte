<!--
  Changes or adds an alarm. Its limits are drawn on the tag's recent history while they are typed.
-->
<script lang="ts">
  import { create } from '@bufbuild/protobuf';
  import { untrack } from 'svelte';
  import { scaleOf } from '../../data/bands';
  import { titleOf } from '../../format/alarm';
  import { AlarmSchema } from '../../gen/labkeeper/v1/site_pb.js';
  import { LiveTag } from '../parts/live.svelte';
  import Trend from '../parts/Trend.svelte';
  import { SiteChange } from './change.svelte';
  import type { Editing } from './context';
  import { editsOf } from './edits';
  import Fields, { type Edited } from './Fields.svelte';
  import Form from './Form.svelte';
  import Groups from './Groups.svelte';
  import { ALARM_LAYOUT, LIMIT_KEYS } from './layouts';
  import Loaded from './Loaded.svelte';
  import NameField from './NameField.svelte';
  import { freeName, keepKnown, type Table, variantsOf } from './schema';
  import { spellingsOf, valueField } from './tag-keys';

  let { editing }: { editing: Editing } = $props();
  const { page, api, schema } = untrack(() => editing);

  /** The text of each type, and the name that a new alarm of that type gets. */
  const TYPES: Record<string, [text: string, name: string]> = {
    hi: ['Above a limit', 'high'],
    lo: ['Below a limit', 'low'],
    levels: ['Outside a range', 'range'],
    hihi: ['Far above a limit', 'very_high'],
    lolo: ['Far below a limit', 'very_low'],
    equals: ['Equals a value', 'state'],
    deviation: ['Far from its setpoint or another tag', 'deviation'],
    rate: ['Changes too fast', 'rate'],
    changed: ['Has changed', 'changed'],
    discrepancy: ['Differs from the written value', 'discrepancy'],
    stale: ['Has no recent reading', 'stale'],
    expression: ['An expression is true', 'condition'],
  };
  /** The types that also suit a switch or a text. */
  const TYPES_WITHOUT_LIMIT = ['equals', 'changed', 'discrepancy', 'stale', 'expression'];

  const [segment = '', device = '', tagName = '', name] = page.address.route.subject.split('/');
  const tag = `${segment}/${device}/${tagName}`;
  const list = ['devices', device, 'tags', tagName, 'alarms'];
  const path = name === undefined ? undefined : [...list, name];
  const config = $derived(page.config.tagOf(tag));
  const names = $derived(config?.alarms.map(({ name }) => name) ?? []);
  const nameFor = (type: string) => freeName(TYPES[type]?.[1] ?? type, names);
  const isNumber = $derived(!/^(bool|string)/.test(config?.type ?? ''));

  const change = new SiteChange(api, page.timer, path);
  if (!path) {
    const hasStates = untrack(() => !isNumber || Object.keys(config?.labels ?? {}).length > 0);
    const type = hasStates ? 'equals' : 'hi';
    change.draft = { type, name: nameFor(type), priority: 'medium' };
  }
  const schemaOf = ({ type }: Table) => schema.definitions?.[`alarm-${type}`] ?? {};
  const types = [...new Set([...Object.keys(TYPES), ...variantsOf(schema, 'alarm')])];

  function onchange(table: Table) {
    const hasSuggestedName =
      !path &&
      table['type'] !== change.draft['type'] &&
      table['name'] === nameFor(String(change.draft['type']));
    change.draft = keepKnown(
      hasSuggestedName ? { ...table, name: nameFor(String(table['type'])) } : table,
      schemaOf(table),
    );
  }

  function propose() {
    if (path) return { edits: editsOf(path, change.original ?? {}, change.draft) };
    return {
      edits: [{ path: [...list, String(change.draft['name'])], value: change.draft, isNew: true }],
    };
  }

  $effect(() => page.tags.subscribe([tag]));
  const live = new LiveTag(page, () => tag);
  const edited: Edited = $derived.by(() => {
    const unit = config?.unit ?? '';
    const quantity = { units: spellingsOf(unit) };
    const rate = { units: spellingsOf(unit || '1', '/s') };
    const type = String(change.draft['type']);
    const offered = types.filter((each) => isNumber || TYPES_WITHOUT_LIMIT.includes(each));
    const classes = Object.keys(page.config.site?.classes ?? {});

    return {
      path: 'alarm',
      schema: schemaOf(change.draft),
      table: change.draft,
      onchange,
      applies: (key) => {
        if (key === 'class') return classes.length > 0;
        return key !== 'deadband' || type === 'discrepancy' || !TYPES_WITHOUT_LIMIT.includes(type);
      },
      custom: {
        ...Object.fromEntries(LIMIT_KEYS.map((key) => [key, quantity])),
        type: { options: offered.map((each) => [each, TYPES[each]?.[0] ?? each]) },
        value: valueField(config?.type ?? '', config?.labels ?? {}, unit),
        class: { options: classes.map((each) => [each, each]) },
        tolerance: quantity,
        per_s: rate,
        deadband: type === 'rate' ? rate : quantity,
      },
      problems: change.problems,
    };
  });
  const scale = $derived.by(() => {
    const limits = LIMIT_KEYS.flatMap((key) =>
      typeof change.draft[key] === 'number' ? [[key, change.draft[key]]] : [],
    );
    const alarm = create(AlarmSchema, {
      type: String(change.draft['type']),
      priority: 'medium',
      ...Object.fromEntries(limits),
    });
    alarm.priority =
      change.draft['priority'] === 'diagnostic' ? 'low' : String(change.draft['priority']);
    const scale = scaleOf({ alarms: [alarm], limits: undefined, display: undefined });
    return (
      scale && {
        ...scale,
        bounds: scale.bounds.map((bound) => ({ ...bound, isAlwaysShown: true })),
      }
    );
  });
  const isBeyond = $derived(
    scale?.bounds.some(({ at, side }) =>
      side === 'above' ? live.number >= at : live.number <= at,
    ),
  );
</script>

<Loaded {editing} {change} isNew={!path && config !== undefined}>
  <Form
    {editing}
    {change}
    title={path
      ? `Alarm of ${titleOf(tag, page.config.site)}`
      : `New alarm for ${titleOf(tag, page.config.site)}`}
    subtitle={page.address.route.subject}
    {propose}
    removable={path}
    back={{ tab: '', subject: '' }}
    next={{ text: 'Go to the tag', to: { page: 'tags', subject: tag } }}
  >
    <Fields {...edited} names={ALARM_LAYOUT.main}>
      {#snippet after()}
        {#if !path}
          <NameField
            bind:name={
              () => String(change.draft['name'] ?? ''),
              (name) => (change.draft = { ...change.draft, name })
            }
            taken={change.phase === 'editing' ? names : []}
            separator="_"
          />
        {/if}
      {/snippet}
    </Fields>
    <Groups {...edited} layout={ALARM_LAYOUT} />
    {#snippet aside()}
      <p class="toolbar">
        <span class="big {live.shown?.trust}">{live.shown?.value}</span>
        <span class="quiet">{live.shown?.unit}</span>
        {#if live.shown?.trust !== 'good'}<span class="quiet">{live.shown?.quality}</span>
        {:else if scale?.bounds.length}<span class={['push', { beyond: isBeyond }]}>
            The value is now {isBeyond ? 'beyond' : 'within'} the limit.
          </span>{/if}
      </p>
      <Trend {page} {tag} {scale} />
    {/snippet}
  </Form>
</Loaded>

<style>
  .toolbar {
    align-items: baseline;
  }
  .big {
    font-size: 26px;
    line-height: 32px;
  }
  .big:not(.good) {
    color: var(--ink2);
  }
  .beyond {
    color: var(--p2);
    font-weight: 600;
  }
</style>
