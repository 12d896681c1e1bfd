<!-- This tab's history of lost leaders, for users who missed the notices. -->
<script lang="ts">
  import { formatDate, formatSpan } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import Panel from '../parts/Panel.svelte';

  let { page }: { page: AppState } = $props();
</script>

{#if page.site.switches.length > 0}
  <Panel title="This browser’s connection">
    {#each page.site.switches as { at, lostMs, from, to, term, outageMs } (at)}
      <p>
        <span class="quiet">{formatDate(lostMs)}</span> Lost {from}; live on {to}{page.operator
          .hasInternals
          ? ` (term ${term})`
          : ''} after {formatSpan(outageMs)}.
      </p>
    {/each}
  </Panel>
{/if}
