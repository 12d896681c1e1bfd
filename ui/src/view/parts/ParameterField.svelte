<!-- One parameter in the form of a run or of an action. -->
<script lang="ts">
  import { formatUnit } from '../../format/number';

  interface Props {
    title: string;
    unit: string;
    text: string;
    /** The texts to choose from. Empty if the value is typed. */
    choices: readonly string[];
    description: string;
    /** A short remark about the allowed values. */
    hint: string;
    problem: string;
    isMultiline?: boolean;
    disabled?: boolean;
    oninput: (text: string) => void;
  }
  let {
    title,
    unit,
    text,
    choices,
    description,
    hint,
    problem,
    isMultiline = false,
    disabled = false,
    oninput,
  }: Props = $props();

  const id = $props.id();
  const control = $derived({
    id,
    disabled,
    'data-entry': true,
    'aria-invalid': !!problem,
    'aria-describedby': `${id}-hint`,
    oninput: (event: { currentTarget: { value: string } }) => oninput(event.currentTarget.value),
  });
</script>

<div class="form-field">
  <label for={id}>{title}{unit && ` (${formatUnit(unit)})`}</label>
  {#if choices.length > 0}
    <select {...control} value={text}>
      {#each choices as choice, index (index)}<option value={choice}>{choice}</option>{/each}
    </select>
  {:else if isMultiline}
    <textarea {...control} value={text} rows="3" spellcheck="false"></textarea>
  {:else}
    <input {...control} value={text} spellcheck="false" />
  {/if}
  <span id="{id}-hint" class="hint">
    {#if problem}<span class="error-text" role="alert">{problem}</span>
    {:else}<span>{description}</span><span>{hint}</span>{/if}
  </span>
</div>

<style>
  .hint {
    display: flex;
    flex-wrap: wrap;
    justify-content: space-between;
    gap: 0 12px;
  }
</style>
