<!--
  The review of a restore or an undo. It is not refreshed by itself, so that the confirmed rows are
  the ones that the user has read.
-->
<script lang="ts">
  import { presetsApi } from '../../api/presets';
  import { formatDuration } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import PinnedNotes from '../logbook/PinnedNotes.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import Review from '../parts/Review.svelte';
  import Comparison from './Comparison.svelte';
  import { countRows, rampMs, tagOf } from './rows';

  /** `undo` is the id of the restore to undo, or empty. */
  let {
    page,
    name,
    undo,
    onclose,
  }: { page: AppState; name: string; undo: string; onclose: () => void } = $props();

  const api = $derived(presetsApi(page.client));
  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(
    () => api.compare({ name, undo, actor: page.operator.actor }),
    page.timer,
  );
  $effect(query.start);

  /** The user's own choices. The other rows are ticked if they differ. */
  let choices = $state<Record<string, boolean>>({});
  const chosen = $derived((query.data ?? []).filter((row) => choices[tagOf(row)] ?? !row.equal));
  const ticked = $derived(chosen.map(tagOf));
  const refusedCount = $derived(chosen.filter(({ refusals }) => refusals.length > 0).length);
  const warnedCount = $derived(chosen.filter(({ warnings }) => warnings.length > 0).length);

  const send = (id: string, reason: string) =>
    api.start({
      id,
      name,
      undo,
      reason,
      actor: page.operator.actor,
      rows: chosen.flatMap(({ saved }) => saved ?? []),
    });
</script>

<Review
  {page}
  call="StartRestore"
  title="{undo ? 'Undo' : 'Restore'} {countRows(chosen.length)}"
  canConfirm={chosen.length > 0 && refusedCount === 0}
  {send}
  {onclose}
>
  <div class="review">
    <QueryResult {query} subject="The review">
      {#snippet children(rows)}
        <Comparison
          {page}
          {rows}
          saved={undo ? 'Before' : 'Saved'}
          {ticked}
          ontick={(tag, isTicked) => (choices[tag] = isTicked)}
        />
        <PinnedNotes {page} tags={ticked} />
        <p class="toolbar">
          <span>
            {#if refusedCount > 0}<b>{countRows(refusedCount)} would be refused.</b> Untick refused rows,
              or remove the cause.
            {:else if chosen.length === 0}Nothing is ticked, so nothing would be written.
            {:else}
              {#if warnedCount > 0}<b>Read the warnings of {countRows(warnedCount)} first.</b>{/if}
              The rows are written in this order, and the first failure stops the rest.
              {#if rampMs(chosen) > 0}<b>
                  The ramps take about {formatDuration(rampMs(chosen))}.
                </b>{/if}
              You can close this page, and undo the restore later.
            {/if}
          </span>
          <button class="ghost" onclick={query.start}>Check again</button>
        </p>
      {/snippet}
    </QueryResult>
  </div>
</Review>

<style>
  .review {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 8px;
  }
  span {
    flex: 1 1 20em;
  }
</style>
