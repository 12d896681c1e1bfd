<!-- Chooses the tag table's columns and sort order. -->
<script lang="ts">
  import type { Column } from '../../data/columns';
  import type { AppState } from '../../state/page.svelte';
  import Check from '../parts/Check.svelte';
  import { isOptional, type TagColumn } from './columns';

  let { page, columns }: { page: AppState; columns: readonly Column<TagColumn>[] } = $props();
</script>

<div role="group" aria-label="Columns">
  <label>
    Sort by
    <select
      value={page.address.route.sort || 'tag'}
      onchange={(event) => page.address.go({ sort: event.currentTarget.value })}
    >
      {#each columns as { name, title } (name)}
        <option value={name}>{title}, ascending</option>
        <option value="-{name}">{title}, descending</option>
      {/each}
    </select>
  </label>
  <span class="quiet">Optional columns:</span>
  {#each columns.filter(isOptional) as { name, title } (name)}
    <Check
      text={title}
      checked={!page.operator.hidden.includes(name)}
      onchange={() => page.operator.toggle('hidden', [name])}
    />
  {/each}
</div>

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 16px;
    padding: 6px 12px;
    border-bottom: 1px solid var(--line);
  }
</style>
