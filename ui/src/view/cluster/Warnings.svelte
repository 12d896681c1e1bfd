<!-- Warnings about failures that the site or this UI would not survive. -->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import { describeMixedSpaces } from './spaces';

  let { page }: { page: AppState } = $props();

  const { cluster, link } = $derived(page.site);
  const mixed = $derived(describeMixedSpaces(cluster?.nodes ?? []));
</script>

{#if cluster && link.phase === 'live' && cluster.voters.length > 1 && cluster.mayLose === 0}
  <p>Losing one more node loses the quorum and stops all control.</p>
{/if}
{#if mixed || link.via}
  <p data-testid="spaces">
    {#if mixed}
      The nodes are in different address spaces: {mixed}.
    {:else}
      This browser cannot reach {link.node} at {cluster?.nodes.find(
        ({ name }) => name === link.node,
      )?.http}: a proxy or a firewall is in between, or the nodes are in different address spaces.
    {/if}
    Browsers block a page from a public address from calling private ones, so it cannot fail over. Advertise
    addresses in one space, or set the browsers’ policy LocalNetworkAccessAllowedForUrls.
  </p>
{/if}

<style>
  p {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
    overflow-wrap: anywhere;
  }
</style>
