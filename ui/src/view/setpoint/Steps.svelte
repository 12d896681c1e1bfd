<!-- A command's steps (requested, committed, written, verified) with their times, or the step at which it failed. -->
<script lang="ts">
  import type { Step } from '../../command/progress';
  import { formatClock } from '../../format/time';

  let { steps }: { steps: readonly Step[] } = $props();

  const SCREEN_READER_LABELS = { done: 'done', current: 'in progress', waiting: 'not yet', failed: 'ended here' };
</script>

<ol>
  {#each steps as { name, state, atMs, detail } (name)}
    <li class={state} data-state={state} aria-current={state === 'current' ? 'step' : undefined}>
      <span class="name">{name}</span><span class="sr-only">: {SCREEN_READER_LABELS[state]}</span>
      <span class="time">{atMs === undefined ? ' ' : formatClock(atMs, true)}</span>
      <span class="detail">{detail}</span>
    </li>
  {/each}
</ol>

<style>
  ol {
    display: grid;
    /* Four columns, or two below a width of 320 px, where the times would overlap. */
    grid-template-columns: repeat(auto-fit, minmax(clamp(24%, (320px - 100%) * 999, 49%), 1fr));
    list-style: none;
  }
  li {
    display: flex;
    flex-direction: column;
    min-height: 64px;
    padding: 4px 4px 0 0;
    border-top: 4px solid var(--track);
    color: var(--ink2);
    font-size: 12px;
  }
  .done {
    border-color: var(--ink2);
    color: var(--ink);
  }
  .current {
    border-color: var(--live);
    border-top-style: dashed;
  }
  .current .name,
  .failed .name {
    font-weight: 700;
    color: var(--ink);
  }
  .failed {
    border-color: var(--p1);
  }
  .failed .name {
    color: var(--p1);
  }
  .time {
    font-size: 11px;
    white-space: pre;
  }
  .detail {
    font-size: 11px;
    overflow-wrap: anywhere;
  }
</style>
