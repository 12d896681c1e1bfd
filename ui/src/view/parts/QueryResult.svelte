<!-- Renders a query's result, with a message while it is loading, stale or failed. -->
<script lang="ts" generics="T">
  import { type Snippet, untrack } from 'svelte';
  import { formatZonedClock } from '../../format/time';
  import type { Query } from '../../state/query.svelte';
  import { outdated } from './outdated';

  interface Props {
    query: Query<T>;
    /** The subject for messages, such as "The list of commands". */
    subject: string;
    children: Snippet<[T]>;
  }
  let { query, subject, children }: Props = $props();

  const id = $props.id();
  $effect(() => {
    if (query.data === undefined || !query.error) return;
    const text = `${subject} is as of ${formatZonedClock(query.fetchedMs)}.`;
    untrack(() => outdated.set(id, text));
    return () => void outdated.delete(id);
  });
</script>

{#if query.data !== undefined}
  {@render children(query.data)}
{:else if query.error}
  <p class="quiet" title={query.error}>{subject} could not be loaded. Retrying.</p>
{:else}
  <p class="quiet">Loading …</p>
{/if}
