<!-- Explains why a draft was not saved, or cannot be saved, and offers the ways to continue. -->
<script lang="ts">
  import { formatMoment } from '../../../format/time';
  import type { AppState } from '../../../state/page.svelte';
  import type { Draft } from './draft.svelte';

  interface Props {
    page: AppState;
    draft: Draft;
    save: (send: () => Promise<boolean>) => void;
    discard: () => void;
  }
  let { page, draft, save, discard }: Props = $props();

  const { error, isPending } = $derived(draft.saver);
  const current = $derived(page.screens.summaryOf(draft.name)?.current);
  const revision = $derived(current?.revision ?? 0n);
  /**
   * Whether the screen has changed since the edit began. After an unconfirmed save, the change may
   * be that save, so Save is the remedy.
   */
  const isOutdated = $derived(
    !isPending &&
      (revision > draft.revision || (!current && draft.revision > 0n)) &&
      !draft.saver.unconfirmed,
  );
</script>

{#if error}
  <p class="error-text" role="alert" data-testid="save-error">
    {#if isPending}Not saved yet. Retrying.{:else if isOutdated}Not saved.{:else}{error.code}
      {error.message}
      {error.remedy}{/if}
  </p>
{/if}
{#if isOutdated}
  <div class="toolbar conflict" role="status" data-testid="conflict">
    {#if current}
      <span>
        {current.author} saved revision {revision} at {formatMoment(
          Number(current.timeUnixNs / 1_000_000n),
          page.site.ms,
        )}, while you were editing.
        <a href={page.address.to({ page: 'screens', screen: draft.name, tab: '' })} target="_blank">
          See that revision
        </a>. If you replace it, it stays in the list of revisions.
      </span>
    {:else}<span>This screen was deleted while you were editing.</span>{/if}
    <button onclick={() => save(() => draft.saveOver(revision))}>
      {current ? 'Replace it with mine' : 'Save it again'}
    </button>
    <button onclick={() => save(() => draft.saveAsNew())}>Save mine as a new screen</button>
    <button onclick={discard}>Discard mine</button>
  </div>
{/if}
{#if !draft.isStored}<p class="error-text" role="status">
    This browser cannot store the draft, so a reload would lose it. Save soon.
  </p>{/if}

<style>
  .conflict {
    padding-left: 10px;
    border-left: 4px solid var(--p2);
  }
  span {
    flex-basis: 100%;
  }
</style>
