<!--
  The stored revisions of a screen. The chosen one replaces the draft, where it can be checked
  before it is saved.
-->
<script lang="ts">
  import { describeError } from '../../../api/client';
  import { formatMoment } from '../../../format/time';
  import type { Screen } from '../../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../../state/page.svelte';
  import { Query } from '../../../state/query.svelte';
  import QueryResult from '../../parts/QueryResult.svelte';

  let { page, name, onload }: { page: AppState; name: string; onload: (screen: Screen) => void } =
    $props();

  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(() => page.screens.fetchRevision(name, 0n), page.timer);
  $effect(() => query.start());
  let error = $state('');

  async function load(revision: bigint) {
    try {
      const { screen } = await page.screens.fetchRevision(name, revision);
      if (screen) onload(screen);
    } catch (failure) {
      error = describeError(failure).message;
    }
  }
</script>

<p class="quiet">A revision opens in the editor. Other users see it only after you save.</p>
{#if error}<p class="error-text" role="alert">{error}</p>{/if}
<QueryResult {query} subject="The list of revisions">
  {#snippet children({ revisions })}
    <ol>
      {#each revisions as { revision, author, timeUnixNs, deleted }, i (revision)}
        <li>
          <b>{revision}</b>
          <span>
            {author}
            <span class="quiet">
              {formatMoment(Number(timeUnixNs / 1_000_000n), page.site.ms)}{i === 0
                ? ', current'
                : ''}
            </span>
          </span>
          {#if deleted}Deleted{:else}<button
              aria-label="Open revision {revision}"
              onclick={() => load(revision)}
            >
              Open
            </button>{/if}
        </li>
      {/each}
    </ol>
  {/snippet}
</QueryResult>

<style>
  li {
    display: grid;
    grid-template-columns: minmax(20px, auto) minmax(0, 1fr) auto;
    align-items: center;
    gap: 8px;
    padding: 5px 0;
    border-top: 1px solid var(--track);
  }
</style>
