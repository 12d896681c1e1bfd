<!-- A choice of one value. A value that is not among the options is added to them. -->
<script lang="ts">
  import type { Custom } from './keys';
  import Labelled from './Labelled.svelte';
  import type { Value } from './schema';

  interface Props {
    label: string;
    hint: string;
    options: NonNullable<Custom['options']>;
    value: Value | undefined;
    onchange: (value: Value | undefined) => void;
    /** The text of the option without a value. Undefined if the key has a default. */
    emptyText: string | undefined;
    isRequired: boolean;
    isRefused: boolean;
  }
  let { label, hint, options, value, onchange, emptyText, isRequired, isRefused }: Props = $props();

  const id = $props.id();
  // The site gives a state by its label.
  const chosen = $derived(
    options.find(([option]) => option === value) ?? options.find(([, text]) => text === value),
  );
  const isMissing = $derived(isRequired && value === undefined);
</script>

<Labelled {id} {label} {hint}>
  <select
    {id}
    value={String(chosen?.[0] ?? value ?? '')}
    onchange={({ currentTarget }) =>
      onchange(options.find(([option]) => String(option) === currentTarget.value)?.[0])}
    aria-invalid={isRefused}
    aria-describedby="{id}-hint"
    data-problem={isMissing ? `${label} is missing.` : undefined}
  >
    {#if isMissing}<option value="" disabled>Choose …</option>
    {:else if !isRequired && emptyText}<option value="">{emptyText}</option>{/if}
    {#if !chosen && value !== undefined}<option value={String(value)}>{value}</option>{/if}
    {#each options as [option, text] (option)}<option value={String(option)}>{text}</option>{/each}
  </select>
</Labelled>
