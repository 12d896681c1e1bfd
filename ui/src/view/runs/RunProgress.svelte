<!-- The bar of a run in progress, with the time left. Its height never changes. -->
<script lang="ts">
  import type { RunRecord } from '../../gen/labkeeper/v1/run_record_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import { parseProgress } from './progress';
  import { pathOf } from './runs';

  let { page, run }: { page: AppState; run: RunRecord } = $props();

  const tag = $derived(`${pathOf(run)}/run_progress`);
  const hasTag = $derived(page.config.tagOf(tag) !== undefined);
  $effect(() => (hasTag ? page.tags.subscribe([tag]) : undefined));
  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => tag);

  const progress = $derived.by(() => {
    if (run.state !== 'running' || live.shown?.trust !== 'good') return undefined;

    const json = page.tags.store.goodValueOf(tag)?.kind.value;
    return typeof json === 'string' ? parseProgress(json, !!run.pausedBecause) : undefined;
  });
  const percent = $derived(Math.floor(100 * (progress?.fraction ?? 0)));
</script>

{#if hasTag}
  <div class="progress" data-testid="run-progress">
    {#if progress?.fraction !== undefined}
      <div class="bar" role="progressbar" aria-label="Progress" aria-valuenow={percent}>
        <div style:width="{100 * progress.fraction}%"></div>
      </div>
    {/if}
    <span class="quiet small">{progress?.text}</span>
  </div>
{/if}

<style>
  .progress {
    display: flex;
    align-items: center;
    gap: 8px;
    height: 1lh;
    white-space: nowrap;
    font-variant-numeric: tabular-nums;
  }
  .bar {
    flex: 1 1 40px;
    height: 6px;
    border-radius: 3px;
    background: var(--track);
    overflow: hidden;
  }
  .bar div {
    height: 100%;
    background: var(--setpoint);
  }
</style>
