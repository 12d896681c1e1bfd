<!--
  The two buttons of a switch. The one for the device's state is marked, and can still write that
  state again.
-->
<script lang="ts">
  import type { Labels } from '../../command/entry';
  import { switchText } from '../../command/switch';
  import Icon from '../parts/Icon.svelte';

  interface Props {
    labels: Labels;
    /** "on" or "off" if the device has a good reading. A setpoint alone marks nothing. */
    current: string;
    /** The state that gets the focus first. */
    suggested: string;
    disabled: boolean;
    onchoose: (state: string) => void;
  }
  let { labels, current, suggested, disabled, onchoose }: Props = $props();
</script>

<div class="switch">
  {#each ['on', 'off'] as const as state (state)}
    {const isCurrent = $derived(state === current)}
    <button
      {disabled}
      aria-pressed={isCurrent}
      data-entry={state === suggested ? '' : undefined}
      onclick={() => onchoose(state)}
    >
      {#if isCurrent}<Icon name="check" />{/if}{switchText(state, labels, isCurrent)}
    </button>
  {/each}
</div>

<style>
  /* Both halves have the same width in either state, so a change at the device moves no button. */
  .switch {
    display: grid;
    grid-template-columns: repeat(2, minmax(0, 1fr));
    width: 200px;
    max-width: 100%;
  }
  button {
    gap: 3px;
    padding-inline: 4px;
    white-space: normal;
  }
  button:first-child {
    margin-right: -1px;
    border-start-end-radius: 0;
    border-end-end-radius: 0;
  }
  button:last-child {
    border-start-start-radius: 0;
    border-end-start-radius: 0;
  }
  [aria-pressed='true'] {
    background: var(--track);
    color: var(--ink);
    font-weight: 600;
  }
</style>
