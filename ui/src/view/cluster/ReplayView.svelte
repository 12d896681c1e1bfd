<!-- Each segment's owner and last takeover at the replay time. -->
<script lang="ts">
  import { formatDate, formatSpan } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import InfoTable from '../parts/InfoTable.svelte';
  import Panel from '../parts/Panel.svelte';

  let { page }: { page: AppState } = $props();

  const { cluster } = $derived(page.site);

  function takeoverOf(name: string): string {
    const last = cluster?.takeovers.find(({ segment }) => segment === name);
    if (!last) return 'none recorded';
    const durationText =
      last.enabledMs === undefined ? 'not finished' : `took ${formatSpan(Number(last.enabledMs))}`;
    return `${last.from || 'none'} → ${last.to} at ${formatDate(Number(last.beganUnixMs))}, ${durationText}`;
  }
</script>

<div>
  <Panel title="Segment owners">
    {#if cluster}
      <InfoTable
        label="Segments"
        heads={['Segment', 'Owner', 'Last takeover']}
        rows={cluster.segments}
        idOf={({ name }) => name}
      >
        {#snippet cells({ name, owner })}
          <th scope="row">{name}</th>
          <td data-head="Owner">{owner || 'none'}</td>
          <td data-head="Last takeover">{takeoverOf(name)}</td>
        {/snippet}
      </InfoTable>
    {:else}
      <p class="quiet">Loading …</p>
    {/if}
    <p class="quiet">The leader and the state of the nodes are not recorded.</p>
  </Panel>
</div>
