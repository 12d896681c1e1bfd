<!--
  The field of one key, as its schema describes it. A text that is not a valid value stays in the
  field, and makes the form invalid.
-->
<script lang="ts">
  import Check from '../parts/Check.svelte';
  import Fields from './Fields.svelte';
  import {
    descriptionOf,
    fieldOf,
    isTable,
    labelOf,
    parseField,
    type Schema,
    textOf,
    type Value,
  } from './schema';

  interface Props {
    name: string;
    schema: Schema;
    value: Value | undefined;
    onchange: (value: Value | undefined) => void;
    label?: string | undefined;
    /** The texts of a choice, by value. */
    options?: Record<string, string> | undefined;
    placeholder?: string | undefined;
    /** The spellings of the unit that may follow a number. */
    units?: readonly string[];
    /** Whether the label says enough. The description is then only a tooltip. */
    isObvious?: boolean;
    isRequired?: boolean;
    /** Whether the site has reported a problem with this key. */
    isRefused?: boolean;
  }
  let {
    name,
    schema,
    value,
    onchange,
    label,
    options,
    placeholder,
    units,
    isObvious = false,
    isRequired = false,
    isRefused = false,
  }: Props = $props();

  /** The keys whose text can be long. */
  const LONG_KEYS = ['guidance', 'consequence', 'expr', 'template'];

  const id = $props.id();
  const field = $derived(
    options ? { kind: 'choice' as const, options: Object.keys(options) } : fieldOf(schema, value),
  );
  const title = $derived(label ?? labelOf(name));
  const description = $derived(descriptionOf(schema));
  const isLines = $derived(field.kind === 'list' || field.kind === 'map');
  const hint = $derived(
    isObvious || description === 'Free text.'
      ? ''
      : `${description.split(/(?<=\.) (?=[A-Z])/)[0]}${isLines ? ' One per line.' : ''}`,
  );

  /** The last typed text, which is shown as long as the value is the one that it has produced. */
  let typed = $state.raw<{ text: string; json: string | undefined; problem: string }>();
  const current = $derived(
    typed && typed.json === JSON.stringify(value)
      ? typed
      : { text: textOf(name, value), problem: '' },
  );
  const isLong = $derived(isLines || LONG_KEYS.includes(name) || current.text.includes('\n'));

  function oninput({ currentTarget: { value: text } }: { currentTarget: { value: string } }) {
    const parsed = parseField(name, field, text, units);
    const next = parsed.problem ? value : parsed.value;
    typed = { text, json: JSON.stringify(next), problem: parsed.problem ?? '' };
    onchange(next);
  }

  const attributes = $derived({
    id,
    value: current.text,
    placeholder: placeholder ?? textOf(name, schema.default),
    autocomplete: 'off' as const,
    spellcheck: false,
    'aria-invalid': isRefused || current.problem !== '',
    'aria-describedby': `${id}-hint`,
    'data-problem':
      current.problem || (isRequired && value === undefined ? `${title} is missing.` : undefined),
    oninput,
  });
</script>

{#if field.kind === 'table'}
  <fieldset class="wide">
    <legend title={description}>{title}</legend>
    <Fields
      schema={field.schema}
      table={isTable(value) ? value : {}}
      isOptional
      onchange={(table) =>
        onchange(Object.values(table).some((item) => item !== undefined) ? table : undefined)}
    />
  </fieldset>
{:else if field.kind === 'flag'}
  <div title={description}>
    <Check
      text={title}
      checked={(value ?? schema.default) === true}
      onchange={(on) => onchange(on === (schema.default ?? false) ? undefined : on)}
    />
    <p class="quiet small">{hint}</p>
  </div>
{:else}
  <div class="form-field" class:wide={isLong}>
    <label for={id} title={description}>{title}</label>
    {#if field.kind === 'choice'}
      <select
        {id}
        value={value ?? schema.default ?? ''}
        onchange={(event) => onchange(event.currentTarget.value || undefined)}
      >
        {#if !isRequired && schema.default === undefined}<option value="">default</option>{/if}
        {#each field.options as option (option)}<option value={option}
            >{options?.[option] ?? option}</option
          >{/each}
      </select>
    {:else if field.kind === 'fixed'}
      <input {id} disabled value="Edit this key in site.toml" />
    {:else if isLong}
      <textarea rows="2" class:code={name === 'expr'} {...attributes}></textarea>
    {:else}
      <input list="{id}-list" {...attributes} />
      <datalist id="{id}-list">
        {#each field.kind === 'text' ? field.suggestions : [] as suggestion (suggestion)}<option
            value={suggestion}
          ></option>{/each}
      </datalist>
    {/if}
    <p id="{id}-hint" class:error-text={current.problem} title={description}>
      {current.problem || hint}
    </p>
  </div>
{/if}

<style>
  .form-field {
    grid-template-columns: minmax(0, 1fr);
    align-content: start;
  }
  label,
  legend {
    color: var(--ink);
    font-size: 1rem;
    font-weight: 600;
  }
  p {
    line-height: 16px;
  }
  .wide {
    grid-column: 1 / -1;
  }
  .code {
    font-family: 'Fira Code', monospace;
    font-variant-ligatures: none;
  }
  fieldset {
    min-width: 0;
    margin: 0;
    padding: 6px 12px 12px;
    border: 1px solid var(--line);
    border-radius: var(--radius-small);
  }
  [aria-invalid='true'] {
    border-color: var(--p1);
  }
</style>
