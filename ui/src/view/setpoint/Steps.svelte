<!--
  A command's state in one line. It expands into the steps (requested, committed, written, verified)
  with their times.
-->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Step } from '../../command/progress';
  import { formatClock } from '../../format/time';
  import Icon from '../parts/Icon.svelte';

  /** `children` follows the state in the line. */
  let {
    steps,
    isAction = false,
    children,
  }: { steps: readonly Step[]; isAction?: boolean; children: Snippet } = $props();

  const ICONS = {
    done: 'check',
    current: 'clock',
    waiting: 'clock',
    failed: 'warning',
    stopped: 'minus',
  } as const;
  const last = $derived(steps.findLast(({ state }) => state !== 'waiting'));
  const IN_PROGRESS: Record<string, string> = {
    Committed: 'Sending …',
    Written: 'Writing …',
    Verified: 'Verifying …',
  };
  const summary = $derived.by(() => {
    if (isAction && last?.name === 'Written')
      return last.state === 'current' ? 'Running …' : 'Done';
    return last?.state === 'current' ? IN_PROGRESS[last.name] : last?.name;
  });

  const SCREEN_READER_LABELS = {
    done: 'done',
    current: 'in progress',
    waiting: 'not yet',
    failed: 'ended here',
    stopped: 'ended here',
  };
</script>

<details>
  <summary class={last?.state} title="Show the steps" data-testid="outcome">
    <Icon name={ICONS[last?.state ?? 'waiting']} />
    <b>{summary}</b>
    <span>{@render children()}</span>
    <Icon name="down" />
  </summary>
  <ol>
    {#each steps as { name, state, atMs, detail } (name)}
      <li class={state} data-state={state} aria-current={state === 'current' ? 'step' : undefined}>
        <span class="name">{name}</span><span class="sr-only">: {SCREEN_READER_LABELS[state]}</span>
        <span class="time">{atMs === undefined ? ' ' : formatClock(atMs, true)}</span>
        <span class="detail">{detail}</span>
      </li>
    {/each}
  </ol>
</details>

<style>
  summary {
    display: flex;
    align-items: center;
    gap: 6px;
    min-height: 24px;
    cursor: pointer;
  }
  summary span {
    flex: 1;
    min-width: 0;
    color: var(--ink2);
    overflow-wrap: anywhere;
  }
  summary.failed {
    color: var(--p1);
  }
  [open] summary > :global(svg:last-child) {
    rotate: 180deg;
  }
  ol {
    margin-top: 6px;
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
  li.current {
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
