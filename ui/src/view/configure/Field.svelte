<!--
  The field of one key, in the notation that its value has. A button leads to the key's other
  notations.
-->
<script lang="ts">
  import Check from '../parts/Check.svelte';
  import ChoiceField from './ChoiceField.svelte';
  import Fields from './Fields.svelte';
  import { type Custom, isEmpty } from './keys';
  import {
    defaultOf,
    type Field,
    fieldOf,
    isTable,
    keywordsOf,
    notationsOf,
    type Schema,
    type Table,
    type Value,
  } from './schema';
  import TextField from './TextField.svelte';
  import { KEYWORDS, NOTATIONS, textsOf } from './texts';

  interface Props extends Custom {
    /** The form and the key, such as `tag.limits.min`. */
    path: string;
    schema: Schema;
    value: Value | undefined;
    onchange: (value: Value | undefined) => void;
    /** Whether the site has reported a problem with this key. */
    isRefused?: boolean;
  }
  let { path, schema, value, onchange, isRefused = false, ...custom }: Props = $props();

  const USUAL_NOTATIONS: Record<string, string> = {
    table: 'More options',
    tables: 'Use several',
    list: 'Use a list',
    off: 'Switch off',
  };

  const texts = $derived(textsOf(path));
  const unit = $derived(custom.units?.[0]);
  const label = $derived(`${custom.label ?? texts[0]}${unit ? ` (${unit})` : ''}`);
  const hint = $derived(custom.hint ?? texts[1] ?? '');

  /** The notation that the user has chosen. It decides only while the key has no value. */
  let chosenKind = $state<string>();
  /** The value of each notation that the user has left, so that a return loses nothing. */
  const leftValues: Table = {};
  const notations = $derived(notationsOf(schema));
  const field = $derived(
    notations.find(({ kind }) => value === undefined && kind === chosenKind) ??
      fieldOf(schema, value),
  );
  const next = $derived(
    notations[(notations.findIndex(({ kind }) => kind === field.kind) + 1) % notations.length],
  );
  /** Whether the key is also a flag. An empty table then means "on". */
  const hasFlag = $derived(notations.some(({ kind }) => kind === 'flag'));

  const options = $derived.by(() => {
    if (custom.options) return custom.options;

    const isChoices = field.kind === 'list' && field.scalars.every((scalar) => scalar.enum);
    const keywords =
      field.kind === 'choice' ? field.options : isChoices ? keywordsOf(field.scalars) : undefined;
    return keywords?.map((keyword) => [keyword, KEYWORDS[path]?.[keyword] ?? keyword] as const);
  });
  /** The example of a key that is either a text or a secret is for the text. */
  const example = $derived(
    field.kind === 'secret' && notations.length > 1 ? '' : (custom.example ?? texts[2] ?? ''),
  );
  const items = $derived(Array.isArray(value) ? value : []);

  function switchTo({ kind }: Field) {
    const first: Table = {
      off: false,
      table: hasFlag ? {} : undefined,
      tables: isTable(value) ? [value] : undefined,
      flag: value === undefined || defaultOf(schema) === true ? undefined : true,
    };
    leftValues[field.kind] = value;
    chosenKind = kind;
    onchange(leftValues[kind] ?? first[kind]);
  }

  function onitems(changed: Value[]) {
    chosenKind = field.kind;
    onchange(changed.length > 0 ? changed : undefined);
  }

  function onvalue(changed: Value | undefined) {
    chosenKind = field.kind;
    onchange(changed);
  }
</script>

{#snippet otherNotation()}
  <!-- A list of tables can also hold a single one. -->
  {const isNeedless = $derived(field.kind === 'tables' && next?.kind === 'table')}
  {#if next && next.kind !== field.kind && field.kind !== 'fixed' && !isNeedless}
    {const usual = $derived(field.kind === 'off' ? 'Switch on' : USUAL_NOTATIONS[next.kind])}
    {const text = $derived(NOTATIONS[path]?.[next.kind] ?? usual ?? 'Fewer options')}
    <button class="link small" onclick={() => switchTo(next)}>{text}</button>
  {/if}
{/snippet}

{#if field.kind === 'table'}
  <fieldset class="nested">
    <legend>{label}</legend>
    <Fields
      {path}
      schema={field.schema}
      table={isTable(value) ? value : {}}
      isOptional
      onchange={(table) => onvalue(isEmpty(table) && !hasFlag ? undefined : table)}
    />
    {@render otherNotation()}
  </fieldset>
{:else if field.kind === 'tables'}
  {const { schema } = $derived(field)}
  <fieldset class="nested">
    <legend>{label}</legend>
    {#each items as item, index (index)}
      <Fields
        {path}
        {schema}
        table={isTable(item) ? item : {}}
        onchange={(table) => onitems(items.map((each, at) => (at === index ? table : each)))}
      />
      <button onclick={() => onitems(items.filter((_, at) => at !== index))}>Remove entry</button>
    {/each}
    <button onclick={() => onitems([...items, {}])}>Add entry</button>
    {@render otherNotation()}
  </fieldset>
{:else if field.kind === 'list' && options}
  <fieldset class="choices">
    <legend>{label}</legend>
    {#each options as [option, text] (option)}
      <Check
        {text}
        checked={items.includes(option)}
        onchange={(isOn) =>
          onitems(isOn ? [...items, option] : items.filter((item) => item !== option))}
      />
    {/each}
    <p class="quiet small">{hint}</p>
  </fieldset>
{:else}
  <div class="field">
    {#if field.kind === 'flag'}
      {const isOnByDefault = $derived(defaultOf(schema) === true)}
      <Check
        text={label}
        checked={(value ?? isOnByDefault) === true}
        onchange={(isOn) => onchange(isOn === isOnByDefault ? undefined : isOn)}
      />
      <p class="quiet small">{hint}</p>
    {:else if field.kind === 'off'}
      <p><b>{label}:</b> off</p>
    {:else if field.kind === 'fixed'}
      <b>{label}</b>
      <p class="quiet small">This form cannot show the value, and keeps it as it is.</p>
    {:else if options}
      <ChoiceField
        {label}
        {hint}
        {options}
        value={value ?? defaultOf(schema)}
        onchange={(chosen) => onchange(chosen === defaultOf(schema) ? undefined : chosen)}
        emptyText={defaultOf(schema) === undefined
          ? (custom.placeholder ?? KEYWORDS[path]?.[''] ?? 'Default')
          : undefined}
        isRequired={custom.isRequired ?? false}
        {isRefused}
      />
    {:else}
      {#key field.kind}
        <TextField
          name={path.split('.').at(-1) ?? ''}
          {field}
          {label}
          {hint}
          {example}
          {value}
          onchange={onvalue}
          fallback={defaultOf(schema)}
          {custom}
          {isRefused}
        />
      {/key}
    {/if}
    {@render otherNotation()}
  </div>
{/if}

<style>
  .field,
  .choices {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    align-content: start;
  }
  .field:has(:global(textarea.wide)),
  .nested {
    grid-column: 1 / -1;
  }
  fieldset {
    min-width: 0;
    margin: 0;
    padding: 0;
    border: 0;
  }
  .nested {
    display: grid;
    gap: 8px;
    padding: 6px 12px 12px;
    border: 1px solid var(--line);
    border-radius: var(--radius-small);
  }
  legend {
    padding: 0;
    font-weight: 600;
  }
  p.small {
    line-height: 16px;
  }
  button {
    justify-self: start;
  }
  button.link {
    min-height: 24px;
    padding: 0;
    border: 0;
    background: none;
    color: var(--ink2);
    font-size: 12px;
    text-decoration: underline;
  }
</style>
