<!-- What must hold for the tags of a device to be driven, and how that stands. -->
<script lang="ts">
  import { formatClock } from '../../format/time';
  import { Asked } from '../../state/asked.svelte';
  import type { Page } from '../../state/page.svelte';
  import Deed from '../parts/Deed.svelte';
  import Panel from '../parts/Panel.svelte';
  import { isOperated } from '../parts/phone';

  let { page, device }: { page: Page; device: string } = $props();

  /** How what it requires stands changes with values, in ms; that it trips or holds again is told at once. */
  const EVERY_MS = 5_000;

  // svelte-ignore state_referenced_locally (a page has one client for as long as it is there)
  const asked = new Asked(page.client.hands.listInterlocks, page.timer, EVERY_MS);
  $effect(() => {
    void page.log.permission;
    return asked.start();
  });

  const own = $derived((asked.answer?.interlocks ?? []).filter(({ tags }) => tags.some((tag) => tag.startsWith(`${device}/`))));
  const WORDS: Record<string, string> = { healthy: 'Met', tripped: 'Tripped', latched: 'Waits for a reset', unknown: 'Not known yet' };
</script>

{#if own.length > 0}
  <Panel title="Interlocks" about={asked.trouble ? `as of ${formatClock(asked.answeredMs)}` : ''}>
    {#each own as { name, description, state, why, require, tags, defeat } (name)}
      <div class="interlock" class:blocks={state !== 'healthy'} data-testid="interlock">
        <p>
          <b>{WORDS[state] ?? state}:</b>
          {description || name} <span class="quiet">for {tags.map((tag) => tag.split('/')[2]).join(', ')}</span>
        </p>
        <p class="quiet">{state === 'healthy' ? require : why}</p>
        {#if defeat}<p>Out of force until {formatClock(Number(defeat.untilUnixMs))} UTC, by {defeat.by}: {defeat.reason}</p>{/if}
        {#if state === 'latched' && isOperated(page)}
          <Deed
            {page}
            call="ResetInterlock"
            on={tags}
            name="reset {name}"
            hand={(id) => page.client.hands.resetInterlock({ id, interlock: name, actor: page.operator.actor })}
            ondone={asked.start}>Reset</Deed
          >
        {/if}
      </div>
    {/each}
  </Panel>
{/if}

<style>
  .interlock {
    overflow-wrap: anywhere;
  }
  .blocks {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
  }
</style>
