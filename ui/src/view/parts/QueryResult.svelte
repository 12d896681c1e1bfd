<!-- Renders a query's result, with a message while it is loading, stale or failed. -->
<script lang="ts" generics="T">
  import type { Snippet } from 'svelte';
  import { formatZonedClock } from '../../format/time';
  import type { Query } from '../../state/query.svelte';

  interface Props {
    query: Query<T>;
    /** The subject for messages, such as "The list of commands". */
    subject: string;
    children: Snippet<[T]>;
  }
  let { query, subject, children }: Props = $props();
</script>

{#if query.data !== undefined}
  {#if query.error}
    <p class="old" title={query.error}>{subject} is as of {formatZonedClock(query.fetchedMs)}: the last update failed. Retrying.</p>
  {/if}
  {@render children(query.data)}
{:else if query.error}
  <p class="quiet" title={query.error}>{subject} could not be loaded. Retrying.</p>
{:else}
  <p class="quiet">Loading …</p>
{/if}

<style>
  .old {
    padding-left: 8px;
    border-left: 4px solid var(--bad);
  }
</style>
