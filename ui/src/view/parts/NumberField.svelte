<!--
  A labelled field for an optional number. The browser's own number field drops a comma, so that 0,5
  would become 5.
-->
<script lang="ts">
  import { parseNumber } from '../../format/parse-number';
  import { actionOf, EDITOR } from '../keys';

  interface Props {
    label: string;
    value: number | undefined;
    min?: number;
    max?: number;
    placeholder?: string;
    /**
     * Receives a valid number, or undefined for an empty field. An invalid text stays in the field
     * with its error.
     */
    onchange: (value: number | undefined) => void;
  }
  let { label, value, min = -Infinity, max = Infinity, placeholder, onchange }: Props = $props();

  const id = $props.id();
  const savedText = $derived(String(value ?? ''));
  /** The text of the last finished edit. A new value replaces it. */
  let text = $derived(savedText);
  const parsed = $derived(text.trim() === '' ? undefined : parseNumber(text));
  const problem = $derived(
    parsed && (parsed.number < min || parsed.number > max)
      ? `Type ${min} to ${max}.`
      : parsed?.problem,
  );

  function finish({ currentTarget }: { currentTarget: HTMLInputElement }) {
    text = currentTarget.value;
    if (!problem && parsed?.number !== value) onchange(parsed?.number);
  }
</script>

<div class="form-field">
  <label for={id}>{label}</label>
  <input
    {id}
    {placeholder}
    autocomplete="off"
    value={text}
    aria-invalid={!!problem}
    onchange={finish}
    onkeydown={(event) => actionOf(event, EDITOR) === 'save' && finish(event)}
  />
  {#if problem}<span class="error-text" role="alert">{problem}</span>{/if}
</div>

<style>
  input {
    width: 100%;
  }
</style>
