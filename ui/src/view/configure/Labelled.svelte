<!-- A control with its label above it, and its hint or its problem below it. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    /** The control's id. The hint has this id with `-hint`. */
    id: string;
    label: string;
    hint: string;
    /** A text that the control accepts. */
    example?: string;
    problem?: string;
    children: Snippet;
  }
  let { id, label, hint, example = '', problem = '', children }: Props = $props();
</script>

<div class="form-field">
  <label for={id}>{label}</label>
  {@render children()}
  <p id="{id}-hint" class={{ 'error-text': problem }}>
    {problem || hint}
    {#if example}<span class="quiet">Example: <samp>{example}</samp></span>{/if}
  </p>
</div>

<style>
  .form-field {
    grid-template-columns: minmax(0, 1fr);
    align-content: start;
  }
  label {
    color: var(--ink);
    font-size: 1rem;
    font-weight: 600;
  }
  p {
    line-height: 16px;
    overflow-wrap: anywhere;
  }
  samp {
    display: inline-block;
    color: var(--ink);
    font: inherit;
    vertical-align: top;
    white-space: pre-line;
  }
  div > :global([aria-invalid='true']),
  :global([data-checked='true']) div > :global([data-problem]) {
    border-color: var(--p1);
  }
</style>
