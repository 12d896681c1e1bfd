<!--
  Event markers above the plot. If a label does not fit, the line below the curves shows it at the
  cursor.
-->
<script lang="ts">
  import Icon from '../parts/Icon.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import type { Mark } from './marks';

  interface Props {
    marks: readonly Mark[];
    /** Maps a time to a percentage of the width. */
    xOf: (time: number) => number;
    formatTime: (time: number) => string;
    onpoint: (time: number) => void;
  }
  let { marks, xOf, formatTime, onpoint }: Props = $props();

  /** Minimum width for a label, in percent of the plot's width. */
  const LABEL_WIDTH_MIN = 5;

  const placed = $derived(
    marks.map((mark, i) => {
      const left = Math.max(0, xOf(mark.from));
      return {
        mark,
        left,
        labelWidth: Math.max(0, Math.min(100, xOf(marks[i + 1]?.from ?? Infinity)) - left),
      };
    }),
  );
</script>

<ul aria-label="Events">
  {#each placed as { mark, left, labelWidth } (mark.id)}
    <li style:left="{left}%" style:max-width="{labelWidth}%">
      <button
        title="{formatTime(mark.from)} {mark.text}"
        aria-label="{formatTime(mark.from)} {mark.text}"
        onclick={() => onpoint(mark.from)}
      >
        {#if mark.priority}<PriorityMark priority={mark.priority} small />
        {:else if mark.kind === 'command'}<svg viewBox="0 0 24 24" aria-hidden="true">
            <path d="M3 4h18l-9 17z" />
          </svg>
        {:else if mark.kind === 'note'}<Icon name="note" size={13} />
        {/if}
        {#if labelWidth > LABEL_WIDTH_MIN}<span class="description">{mark.text}</span>{/if}
      </button>
    </li>
  {/each}
</ul>

<style>
  ul {
    position: relative;
    height: 100%;
  }
  li {
    position: absolute;
    top: 2px;
    min-width: 14px;
  }
  button {
    display: flex;
    justify-content: flex-start;
    gap: 4px;
    width: 100%;
    min-height: 22px;
    padding: 0 0 0 8px;
    font-size: 12px;
    border: 0;
    background: none;
  }
  /* Centre the marker on its time. */
  button > :global(svg) {
    flex: none;
    width: 13px;
    height: 13px;
    margin-left: -14px;
  }
  path {
    fill: var(--setpoint);
  }
  /*
   * The background keeps the label legible over a takeover. It is truncated at whole words, because
   * half a number would be misread.
   */
  .description {
    overflow: hidden;
    background: var(--panel);
    max-height: 20px;
    margin-right: 8px;
    text-align: left;
    white-space: normal;
  }
  /* Lets the first word wrap out of sight too, if it does not fit. */
  .description::before {
    content: '';
    display: inline-block;
    width: 1px;
  }
  @media (max-width: 699px) {
    .description {
      display: none;
    }
  }
</style>
