<!--
  A preset beside the lab or another preset, with the review of a restore and the list of its
  restores.
-->
<script lang="ts">
  import { describeError } from '../../api/client';
  import { Refusal } from '../../api/nodes';
  import { presetsApi } from '../../api/presets';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Icon from '../parts/Icon.svelte';
  import { canOperate } from '../parts/phone';
  import QueryResult from '../parts/QueryResult.svelte';
  import Comparison from './Comparison.svelte';
  import Progress from './Progress.svelte';
  import RestoreReview from './RestoreReview.svelte';
  import { countRows, isActive } from './rows';

  /** The props must not change. A card (`isBrief`) shows only the latest restore. */
  let {
    page,
    name,
    other = '',
    isBrief = false,
  }: { page: AppState; name: string; other?: string; isBrief?: boolean } = $props();

  /** How often the comparison is refreshed, in ms. It asks the owners of the tags. */
  const COMPARE_MS = 2_000;
  /** How often the restores are refreshed, in ms. A row without a ramp takes about this long. */
  const RESTORES_MS = 1_000;

  const api = $derived(presetsApi(page.client));
  /** Returns the rows, or the message that the preset does not exist. */
  const compare = () =>
    api
      .compare({ name, other, cached: 'true', actor: page.operator.actor })
      .catch((error: unknown) => {
        if (error instanceof Refusal && error.status === 404) return describeError(error).message;
        throw error;
      });
  // svelte-ignore state_referenced_locally (`page` never changes)
  const comparison = new Query(compare, page.timer, COMPARE_MS);
  // svelte-ignore state_referenced_locally
  const restores = new Query(() => api.restores(name), page.timer, RESTORES_MS);
  $effect(restores.start);

  const latest = $derived(restores.data?.[0]);
  const progress = $derived(`${latest?.id} ${latest?.state}`);
  // Compare at once when a restore starts or ends.
  $effect(() => (progress ? comparison.start() : undefined));

  /** The id of the restore whose undo is reviewed, or empty for the review of a restore. */
  let review = $state<string>();

  function closeReview() {
    review = undefined;
    restores.start();
  }
</script>

<div class="status">
  {#if review !== undefined && canOperate(page)}
    {#key review}<RestoreReview {page} {name} undo={review} onclose={closeReview} />{/key}
  {:else}
    <QueryResult query={comparison} subject="The comparison">
      {#snippet children(rows)}
        {#if typeof rows === 'string'}<p class="error-text">{rows}</p>
        {:else}
          {const count = $derived(rows.filter(({ equal }) => !equal).length)}
          <div class="toolbar">
            <b>
              {#if count > 0}{count} of {countRows(rows.length)}
                {count === 1 ? 'differs' : 'differ'} from {other || 'the lab'}
              {:else}<Icon name="check" /> Equal to {other || 'the lab'}{/if}
            </b>
            {#if canOperate(page)}
              <GuardedButton
                {page}
                call="StartRestore"
                primary={count > 0 && !isBrief}
                onclick={() => (review = '')}
              >
                <Icon name="play" />Restore …
              </GuardedButton>
            {:else if page.isOperable}<span class="quiet">
                A phone cannot restore presets.
              </span>{/if}
          </div>
          <Comparison {page} {rows} current={other || 'Current'} />
        {/if}
      {/snippet}
    </QueryResult>
  {/if}
  {#if latest || restores.error}
    <QueryResult query={restores} subject="The list of restores">
      {#snippet children(all)}
        <ul aria-label="Restores">
          {#each all.filter((restore) => !isBrief || restore === latest || isActive(restore)) as restore (restore.id)}
            {const isOpen = $derived(isActive(restore) || (restore === latest && !isBrief))}
            {const onundo = $derived(
              review === undefined ? () => (review = restore.id) : undefined,
            )}
            <Progress {page} {restore} {isOpen} isLatest={restore === latest} {onundo} />
          {/each}
        </ul>
      {/snippet}
    </QueryResult>
  {/if}
</div>

<style>
  .status {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 8px;
  }
  b {
    flex: 1 1 12em;
    overflow-wrap: anywhere;
  }
  ul {
    border-top: 1px solid var(--line);
  }
</style>
