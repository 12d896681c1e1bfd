<!-- A typed value. A text that is not valid stays in the field, and makes the form invalid. -->
<script lang="ts">
  import type { Custom } from './keys';
  import Labelled from './Labelled.svelte';
  import { type Field, isTable, keywordsOf, parseField, textOf, type Value } from './schema';

  interface Props {
    /** The last part of the key. */
    name: string;
    field: Field;
    label: string;
    hint: string;
    example: string;
    value: Value | undefined;
    onchange: (value: Value | undefined) => void;
    /** The key's default. */
    fallback: Value | undefined;
    custom: Custom;
    isRefused: boolean;
  }
  let { name, field, label, hint, example, value, onchange, fallback, custom, isRefused }: Props =
    $props();

  /** The keys whose text can be long. */
  const LONG_KEYS = ['guidance', 'consequence', 'expr', 'template', 'suppress_when'];

  const id = $props.id();
  const isLines = $derived(field.kind === 'list' || field.kind === 'map');
  const show = (value: Value | undefined) =>
    textOf(name, field.kind === 'secret' && isTable(value) ? value['secret'] : value);

  /** The last typed text, which is shown as long as the value is the one that it has produced. */
  let typed = $state.raw<{
    text: string;
    json: string | undefined;
    problem: string;
    note: string;
  }>();
  const current = $derived(
    typed && typed.json === JSON.stringify(value)
      ? typed
      : { text: show(value), problem: '', note: '' },
  );
  const isLong = $derived(isLines || LONG_KEYS.includes(name) || current.text.includes('\n'));
  const suggestions = $derived(
    custom.suggestions ?? (field.kind === 'text' ? keywordsOf(field.scalars) : []),
  );

  function oninput({ currentTarget: { value: text } }: { currentTarget: { value: string } }) {
    const { problem = '', note = '', ...parsed } = parseField(name, field, text, custom.units);
    const next = problem ? value : parsed.value;
    typed = { text, json: JSON.stringify(next), problem, note };
    onchange(next);
  }

  const summary = $derived.by(() => {
    if (current.problem) return `${label}: ${current.problem}`;
    return custom.isRequired && value === undefined ? `${label} is missing.` : undefined;
  });
  const attributes = $derived({
    id,
    value: current.text,
    placeholder: custom.placeholder ?? show(fallback),
    autocomplete: 'off' as const,
    autocapitalize: 'off' as const,
    spellcheck: false,
    'aria-invalid': isRefused || current.problem !== '',
    'aria-describedby': `${id}-hint`,
    'data-problem': summary,
    oninput,
  });
</script>

<Labelled
  {id}
  {label}
  hint={current.note || (isLines ? `${hint} One per line.` : hint)}
  example={current.note ? '' : example}
  problem={current.problem}
>
  {#if isLong}
    <textarea
      rows="2"
      class={{ code: name === 'expr', wide: !isLines || name === 'headers' }}
      {...attributes}></textarea>
  {:else if suggestions.length > 0}
    <input list="{id}-list" {...attributes} />
    <datalist id="{id}-list">
      {#each suggestions as suggestion (suggestion)}<option value={suggestion}></option>{/each}
    </datalist>
  {:else}
    <input {...attributes} />
  {/if}
</Labelled>

<style>
  .code {
    font-family: 'Fira Code', monospace;
    font-variant-ligatures: none;
  }
</style>
