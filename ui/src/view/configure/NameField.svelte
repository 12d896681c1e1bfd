<!-- The name of a new item. A bad name is reported while it is typed, with a good one to use. -->
<script lang="ts">
  import { nameProblem, stemFromText, unusedName } from '../../format/name';
  import Labelled from './Labelled.svelte';

  interface Props {
    name: string;
    label?: string;
    example?: string;
    /** The names that other items have. */
    taken: readonly string[];
    /** What joins the words of a suggested name. */
    separator: '-' | '_';
    /** Receives the typed words when a suggested name replaces them, so that they become a title. */
    ontitle?: (title: string) => void;
  }
  let {
    name = $bindable(),
    label = 'Name',
    example = '',
    taken,
    separator,
    ontitle,
  }: Props = $props();

  const id = $props.id();
  let input = $state<HTMLInputElement>();
  const problem = $derived(nameProblem(name, taken));
  const stem = $derived(stemFromText(name, separator));
  const suggestion = $derived(
    problem && stem && unusedName(stem, separator, (each) => taken.includes(each)),
  );

  function accept() {
    const typed = name;
    name = suggestion;
    if (!taken.includes(typed)) ontitle?.(typed.trim());
    input?.focus();
  }
</script>

<div>
  <Labelled {id} {label} hint="" example={problem ? '' : example} {problem}>
    <input
      {id}
      bind:this={input}
      bind:value={name}
      autocomplete="off"
      autocapitalize="off"
      spellcheck="false"
      aria-invalid={problem !== ''}
      aria-describedby="{id}-hint"
      data-problem={name === '' ? `${label} is missing.` : problem || undefined}
    />
  </Labelled>
  {#if suggestion}<button onclick={accept}>Use {suggestion}</button>{/if}
</div>

<style>
  button {
    max-width: 100%;
    margin-top: 4px;
    overflow-wrap: anywhere;
    white-space: normal;
  }
</style>
