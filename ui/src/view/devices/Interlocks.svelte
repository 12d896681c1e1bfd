<!-- The interlocks on a device's tags, and their states. -->
<script lang="ts">
  import { formatClock, formatZonedClock } from '../../format/time';
  import { Query } from '../../state/query.svelte';
  import type { AppState } from '../../state/page.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import Panel from '../parts/Panel.svelte';
  import { canOperate } from '../parts/phone';

  let { page, device }: { page: AppState; device: string } = $props();

  /**
   * Refresh interval for the conditions, which depend on values, in ms. Trips and recoveries are
   * pushed at once.
   */
  const EVERY_MS = 5_000;

  // svelte-ignore state_referenced_locally (`page.client` never changes)
  const query = new Query(page.client.operations.listInterlocks, page.timer, EVERY_MS);
  $effect(() => {
    void page.log.lastControlEntry;
    return query.start();
  });

  const deviceInterlocks = $derived(
    (query.data?.interlocks ?? []).filter(({ tags }) =>
      tags.some((tag) => tag.startsWith(`${device}/`)),
    ),
  );
  const STATE_LABELS: Record<string, string> = {
    healthy: 'Met',
    pending: 'About to trip',
    tripped: 'Tripped',
    latched: 'Needs a reset',
    unknown: 'Unknown',
  };
</script>

{#if deviceInterlocks.length > 0}
  <Panel title="Interlocks" subtitle={query.error ? `as of ${formatClock(query.fetchedMs)}` : ''}>
    {#each deviceInterlocks as { name, description, state, why, require, tags, defeat } (name)}
      <div class="interlock" class:blocks={state !== 'healthy'} data-testid="interlock">
        <p>
          <b>{STATE_LABELS[state] ?? state}:</b>
          {description || name}
          <span class="quiet">for {tags.map((tag) => tag.split('/')[2]).join(', ')}</span>
        </p>
        <p class="quiet">{state === 'healthy' ? require : why}</p>
        {#if defeat}<p>
            Defeated until {formatZonedClock(Number(defeat.untilUnixMs))}, by {defeat.by}: {defeat.reason}
          </p>{/if}
        {#if state === 'latched' && canOperate(page)}
          <OperationButton
            {page}
            call="ResetInterlock"
            on={tags}
            name="reset {name}"
            send={(id) =>
              page.client.operations.resetInterlock({
                id,
                interlock: name,
                actor: page.operator.actor,
              })}
            ondone={query.start}>Reset</OperationButton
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
