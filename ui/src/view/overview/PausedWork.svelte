<!--
  The work that waits after an outage, with its differences and the buttons that resume or stop it.
-->
<script lang="ts">
  import { outageApi } from '../../api/outage';
  import { readable } from '../../data/audit-text';
  import { formatMoment } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Link from '../parts/Link.svelte';
  import { canOperate } from '../parts/phone';
  import QueryResult from '../parts/QueryResult.svelte';
  import Review from '../parts/Review.svelte';
  import { formatOutage } from './paused';

  let { page, onclose }: { page: AppState; onclose: () => void } = $props();

  /**
   * Refresh interval, in ms. A value that the user has set again leaves the list before the next
   * click.
   */
  const EVERY_MS = 1_000;

  const query = $derived(new Query(outageApi(page.client).list, page.timer, EVERY_MS));
  $effect(() => query.start());

  let review = $state<{ name: string; decision: 'resume' | 'end' }>();
  let dialog = $state<HTMLDialogElement>();
  $effect(() => dialog?.showModal());
</script>

<!--
  As a dialog, the list moves no control of the page. The shortcuts of that page must not act.
-->
<dialog
  aria-label="Paused after an outage"
  bind:this={dialog}
  {onclose}
  onkeydown={(event) => event.stopPropagation()}
>
  <div class="toolbar">
    <h2>Paused after an outage</h2>
    <button class="push" onclick={() => dialog?.close()}>Close</button>
  </div>
  <QueryResult {query} subject="The list of paused work">
    {#snippet children({ work, total })}
      {#each work as { name, description, state: phase, cause, sinceUnixMs, outageMs, differences, differenceCount } (name)}
        <article aria-label={description}>
          <b>{description}</b>
          <p>
            Interrupted at {formatMoment(Number(sinceUnixMs), page.site.ms)}{outageMs > 0n
              ? `, for ${formatOutage(Number(outageMs))}`
              : ''}. {phase === 'paused' ? 'Paused' : 'Waiting'}: {readable(cause)}.
          </p>
          {#each differences as { tag, expected, actual } (tag)}
            <p>
              <Link {page} to={{ page: 'tags', subject: tag }}>{tag}</Link> is
              <b>{readable(actual)}</b>, and should be {readable(expected)}.
            </p>
          {:else}
            {#if !name.startsWith('actor/')}<p class="quiet">No checked value differs now.</p>{/if}
          {/each}
          {#if differenceCount > differences.length}<p>
              {differenceCount - differences.length} more tags differ.
            </p>{/if}
          {#if review?.name === name}
            {const decision = $derived(review.decision)}
            <Review
              {page}
              title={decision === 'resume' ? 'Resume' : 'Stop'}
              call={decision === 'resume' ? 'ResumeWork' : 'EndWork'}
              send={(id, reason) =>
                outageApi(page.client).resolve(decision, {
                  id,
                  name,
                  actor: page.operator.actor,
                  reason,
                })}
              onclose={() => (review = undefined)}
            >
              {#if name.startsWith('actor/')}
                <p>
                  {decision === 'end'
                    ? 'Its timers and waiting messages are cancelled.'
                    : 'Its due timers and waiting messages run now.'}
                </p>
              {:else if decision === 'end'}
                <p>
                  Ramps stay at their present values, and no further step starts. A program runs its
                  cleanup.
                </p>
              {:else if differenceCount > 0}
                <p class="error-text">
                  Values still differ. The work continues without setting them again.
                </p>
              {:else}
                <p>The work continues from where it was interrupted.</p>
              {/if}
            </Review>
          {:else if page.isOperable}
            <div class="toolbar">
              {#if canOperate(page)}
                <GuardedButton
                  {page}
                  call="ResumeWork"
                  onclick={() => (review = { name, decision: 'resume' })}
                >
                  Resume …
                </GuardedButton>
              {/if}
              <GuardedButton
                {page}
                call="EndWork"
                onclick={() => (review = { name, decision: 'end' })}
              >
                Stop …
              </GuardedButton>
            </div>
          {/if}
        </article>
      {:else}
        <p class="quiet">No work is paused any more.</p>
      {/each}
      {#if total > work.length}<p>{total - work.length} more items are waiting.</p>{/if}
    {/snippet}
  </QueryResult>
</dialog>

<style>
  /* A centred dialog would move whenever its height changes. */
  dialog {
    width: min(720px, 100vw);
    max-height: 80dvh;
    margin-top: 10dvh;
    padding: 16px;
  }
  article {
    display: grid;
    gap: 6px;
    margin-top: 8px;
    padding-left: 8px;
    border-left: 4px solid var(--p2);
    overflow-wrap: anywhere;
  }
</style>
