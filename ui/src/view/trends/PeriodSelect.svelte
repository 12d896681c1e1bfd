<!-- Chooses the period of plots in little space: a length up to now, or typed times. -->
<script lang="ts">
  import type { Span } from '../../data/series';
  import { WINDOWS } from '../windows';
  import { lastNight } from './period';
  import PeriodDialog from './PeriodDialog.svelte';

  interface Props {
    /** The period that is shown. */
    span: Span;
    nowMs: number;
    /** The chosen window, or undefined while the plots are zoomed. */
    windowName: string | undefined;
    /** The text of the choice without a window, if there is one. */
    defaultText?: string;
    onwindow: (name: string) => void;
    onzoom: (span: Span) => void;
  }
  let { span, nowMs, windowName, defaultText, onwindow, onzoom }: Props = $props();

  const [ZOOMED, NIGHT, CUSTOM] = ['zoomed', 'night', 'custom'];

  let isTyping = $state(false);
  const chosen = $derived(windowName ?? ZOOMED);
  // A URL can have any window.
  const names = $derived(
    new Set([...WINDOWS.map(({ name }) => name), ...(windowName ? [windowName] : [])]),
  );

  function onchange({ currentTarget: select }: { currentTarget: HTMLSelectElement }) {
    isTyping = select.value === CUSTOM;
    if (isTyping) select.value = chosen;
    else if (select.value === NIGHT) onzoom(lastNight(nowMs));
    else onwindow(select.value);
  }
</script>

<select aria-label="Time range" value={chosen} {onchange}>
  {#if defaultText}<option value="">{defaultText}</option>{/if}
  {#each names as name (name)}<option value={name}>Last {name}</option>{/each}
  <option value={NIGHT}>Last night</option>
  {#if windowName === undefined}<option value={ZOOMED} disabled>Zoomed</option>{/if}
  <option value={CUSTOM}>Custom …</option>
</select>
{#if isTyping}<PeriodDialog
    {span}
    {nowMs}
    onapply={onzoom}
    onclose={() => (isTyping = false)}
  />{/if}
