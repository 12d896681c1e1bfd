<!-- Renders a query's result, with a message while it is loading, stale or failed. -->
<script lang="ts" generics="T">
  import type { Snippet } from 'svelte';
  import { formatZonedClock } from '../../format/time';
  import type { Query } from '../../state/query.svelte';
  import OutdatedNotice from './OutdatedNotice.svelte';

  interface Props {
    query: Query<T>;
    /** The subject for messages, such as "The list of commands". */
    subject: string;
    children: Snippet<[T]>;
  }
  let { query, subject, children }: Props = $props();
</script>

{#if query.data !== undefined}
  {#if query.error}<OutdatedNotice
      text="{subject} is as of {formatZonedClock(query.fetchedMs)}."
    />{/if}
  {@render children(query.data)}
{:else if query.error}
  <p class="quiet" title={query.error}>{subject} could not be loaded. Retrying.</p>
{:else}
  <p class="quiet">Loading …</p>
{/if}
