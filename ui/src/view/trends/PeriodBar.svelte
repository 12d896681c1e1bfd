<!-- The controls that choose the plot's period. Every gesture has a button here. -->
<script lang="ts">
  import type { Span } from '../../data/series';
  import Icon from '../parts/Icon.svelte';
  import { phone } from '../parts/phone';
  import Tabs from '../parts/Tabs.svelte';
  import { WINDOWS } from '../windows';
  import { lastNight, panned, zoomed } from './period';
  import PeriodDialog from './PeriodDialog.svelte';
  import PeriodSelect from './PeriodSelect.svelte';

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
  {#if phone.current}<PeriodSelect
      {span}
      {nowMs}
      windowName={windowName || undefined}
      {onwindow}
      {onzoom}
    />{:else}
    <Tabs
      label="Time range"
      options={WINDOWS.map(({ name }) => ({ name, text: name }))}
      chosen={windowName}
      onchoose={onwindow}
    />
    <button onclick={() => onzoom(lastNight(nowMs))}>Last night</button>
    <button onclick={() => (isTyping = true)}><Icon name="clock" />Custom range</button>{/if}
  <span class="steps">
    {#each STEPS as { label, icon, next } (label)}
      <button
        class="ghost icon"
        aria-label={label}
        title={label}
        disabled={isLive && icon === 'right'}
        onclick={() => onzoom(next())}
      >
        <Icon name={icon} />
      </button>
    {/each}
  </span>
  {#if !windowName && !phone.current}<button onclick={() => onzoom(undefined)}>
      Reset zoom
    </button>{/if}
  <button class={['push', { primary: !isLive }]} onclick={onpause}>
    <Icon name={isLive ? 'pause' : 'play'} /><span class="no-phone">
      {isLive ? 'Pause' : 'Resume live'}
    </span>
  </button>
</div>
{#if isTyping}<PeriodDialog
    {span}
    {nowMs}
    onapply={onzoom}
    onclose={() => (isTyping = false)}
  />{/if}

<style>
  .steps {
    display: flex;
  }
  @media (max-width: 699px) {
    .toolbar :global([aria-label='Time range'] button) {
      padding: 3px 6px;
    }
    .steps button {
      min-width: 32px;
    }
  }
</style>
