<!-- The interlocks on a device's tags, and their states. -->
<script lang="ts">
  import { titleOf } from '../../format/alarm';
  import { formatClock, formatZonedClock } from '../../format/time';
  import { Query } from '../../state/query.svelte';
  import type { AppState } from '../../state/page.svelte';
  import Panel from '../parts/Panel.svelte';
  import Trip from '../parts/Trip.svelte';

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
    unknown: 'Unknown',
  };
</script>

{#if deviceInterlocks.length > 0}
  <Panel title="Interlocks" subtitle={query.error ? `as of ${formatClock(query.fetchedMs)}` : ''}>
    {#each deviceInterlocks as { name, description, state, why, require, tags, defeat } (name)}
      <div class="interlock" data-testid="interlock">
        {#if state === 'tripped' || state === 'latched'}
          <Trip {page} interlock={name} />
        {:else}
          <p>
            <b>{STATE_LABELS[state] ?? state}:</b>
            {description || name}
            <span class="quiet">
              for {tags.map((tag) => titleOf(tag, page.config.site)).join(', ')}
            </span>
          </p>
        {/if}
        <p class="quiet">{state === 'healthy' || state === 'latched' ? require : why}</p>
        {#if defeat}<p>
            Defeated until {formatZonedClock(Number(defeat.untilUnixMs))}, by {defeat.by}: {defeat.reason}
          </p>{/if}
      </div>
    {/each}
  </Panel>
{/if}

<style>
  .interlock {
    overflow-wrap: anywhere;
  }
</style>
