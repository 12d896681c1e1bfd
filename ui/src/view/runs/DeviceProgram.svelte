<!-- The program of a device page. -->
<script lang="ts">
  import { runsApi } from '../../api/runs';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import Program from './Program.svelte';
  import { REFRESH_MS } from './runs';

  let { page, device }: { page: AppState; device: string } = $props();

  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(() => runsApi(page.client).programs(device), page.timer, REFRESH_MS);
  $effect(query.start);
</script>

<QueryResult {query} subject="The program">
  {#snippet children([program])}
    {#if program}<Program {page} {program} onchange={query.start} />{/if}
  {/snippet}
</QueryResult>
