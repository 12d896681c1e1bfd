<!-- The bar above a table: the filter, which is stored in the URL, and other controls. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { AppState } from '../../state/page.svelte';

  interface Props {
    page: AppState;
    id: string;
    placeholder: string;
    onkeydown?: (event: KeyboardEvent) => void;
    /** Whether the other controls may wrap below the filter. */
    wraps?: boolean;
    children: Snippet;
  }
  let { page, id, placeholder, onkeydown, wraps = false, children }: Props = $props();
</script>

<div class={['bar', { wraps }]}>
  <label for={id}>Filter</label>
  <input
    {id}
    type="search"
    autocomplete="off"
    spellcheck="false"
    placeholder="e.g. {placeholder.replaceAll(/ {2,}/g, ', ')}"
    value={page.address.route.filter}
    oninput={(event) => page.address.go({ filter: event.currentTarget.value })}
    {onkeydown}
  />
  {@render children()}
</div>

<style>
  .bar {
    display: flex;
    align-items: center;
    gap: 6px 10px;
    padding: 6px 12px;
    border-bottom: 1px solid var(--line);
    white-space: nowrap;
  }
  label {
    font-weight: 700;
  }
  input {
    flex: 1;
    min-width: 0;
    max-width: 420px;
  }
  .wraps {
    flex-wrap: wrap;
  }
  .wraps input {
    flex-basis: 200px;
  }
</style>
