<!-- The value of every writable tag at the start of a run. -->
<script lang="ts">
  import { runsApi } from '../../api/runs';
  import { formatExact, formatUnit } from '../../format/number';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import Facts from '../parts/Facts.svelte';
  import QueryResult from '../parts/QueryResult.svelte';

  let { page, id }: { page: AppState; id: bigint } = $props();

  /** The number of listed tags, about two screens. The filter finds the others. */
  const SHOWN_MAX = 60;

  type Setting = { value: unknown; unit: string; quality: string; setpoint: unknown };

  /** Returns the reading. A tag without a good one shows its setpoint. */
  function describe({ value, unit, quality, setpoint }: Setting): string {
    const format = (each: unknown) =>
      `${typeof each === 'number' && !Number.isInteger(each) ? formatExact(each) : each} ${formatUnit(unit)}`;
    if (quality === 'good' && value !== null) return format(value);
    return setpoint === null ? 'no good reading' : `no good reading; set to ${format(setpoint)}`;
  }

  async function fetchData() {
    const settings = JSON.parse(
      (await runsApi(page.client).document(id, 'settings')) || '{}',
    ) as Record<string, Setting>;
    return Object.entries(settings).map(([tag, setting]) => [tag, describe(setting)] as const);
  }
  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(fetchData, page.timer);
  $effect(query.start);

  let filter = $state('');
</script>

<QueryResult {query} subject="The settings">
  {#snippet children(all)}
    {const rows = $derived(all.filter(([tag]) => tag.includes(filter.trim())))}
    {#if all.length > SHOWN_MAX}<input
        type="search"
        aria-label="Filter the settings"
        placeholder="Filter"
        bind:value={filter}
      />{/if}
    <Facts label="Settings" rows={rows.slice(0, SHOWN_MAX)} />
    {#if rows.length > SHOWN_MAX}<p class="quiet">And {rows.length - SHOWN_MAX} more.</p>{/if}
    {#if all.length === 0}<p class="quiet">No settings are stored.</p>{/if}
  {/snippet}
</QueryResult>
