<!-- The controls that choose the plot's period. Every gesture has a button here. -->
<script lang="ts">
  import type { Span } from '../../data/series';
  import Icon from '../parts/Icon.svelte';
  import Tabs from '../parts/Tabs.svelte';
  import { WINDOWS } from '../windows';
  import { panned, zoomed } from './period';
  import PeriodDialog from './PeriodDialog.svelte';

  interface Props {
    span: Span;
    nowMs: number;
    /** Empty while the plot is zoomed. */
    windowName: string;
    isLive: boolean;
    onwindow: (name: string) => void;
    onzoom: (span: Span | undefined) => void;
    onpause: () => void;
  }
  let { span, nowMs, windowName, isLive, onwindow, onzoom, onpause }: Props = $props();

  let isTyping = $state(false);

  const STEPS = [
    { label: 'Earlier', icon: 'left', next: () => panned(span, -0.5) },
    { label: 'Zoom out', icon: 'minus', next: () => zoomed(span, 2) },
    { label: 'Zoom in', icon: 'plus', next: () => zoomed(span, 0.5) },
    { label: 'Later', icon: 'right', next: () => panned(span, 0.5) },
  ] as const;
</script>

<div class="toolbar">
  <Tabs label="How far back" options={WINDOWS.map(({ name }) => ({ name, text: name }))} chosen={windowName} onchoose={onwindow} />
  <button onclick={() => (isTyping = true)}><Icon name="clock" />From, to</button>
  <span class="steps">
    {#each STEPS as { label, icon, next } (label)}
      <button class="ghost icon" aria-label={label} title={label} disabled={isLive && icon === 'right'} onclick={() => onzoom(next())}
        ><Icon name={icon} /></button
      >
    {/each}
  </span>
  {#if !windowName}<button onclick={() => onzoom(undefined)}>Reset zoom</button>{/if}
  <button class="push" class:primary={!isLive} onclick={onpause}
    ><Icon name={isLive ? 'pause' : 'play'} />{isLive ? 'Pause' : 'Resume live'}</button
  >
</div>
{#if isTyping}<PeriodDialog {span} {nowMs} onapply={onzoom} onclose={() => (isTyping = false)} />{/if}

<style>
  .steps {
    display: flex;
  }
  @media (max-width: 699px) {
    .toolbar :global([aria-label='How far back'] button) {
      padding: 3px 6px;
    }
    .steps button {
      min-width: 32px;
    }
  }
</style>
