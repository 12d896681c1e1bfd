<!-- Fetches the table that a form edits, and then renders the form. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { Query } from '../../state/query.svelte';
  import Empty from '../parts/Empty.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import type { SiteChange } from './change.svelte';
  import type { Editing } from './context';

  interface Props {
    editing: Editing;
    change: SiteChange;
    /** Whether the form adds a table, so that there is nothing to fetch. */
    isNew: boolean;
    children: Snippet;
  }
  let { editing, change, isNew, children }: Props = $props();

  // svelte-ignore state_referenced_locally (a form is created again for each subject)
  const query = new Query(change.load, editing.page.timer);
  $effect(() => (isNew ? undefined : query.start()));
</script>

{#if isNew || query.data}
  {@render children()}
{:else}
  <QueryResult {query} subject="The form">
    {#snippet children()}<Empty title="The site has no such item" />{/snippet}
  </QueryResult>
{/if}
