<!-- What the site or this page would not survive. -->
<script lang="ts">
  import type { Page } from '../../state/page.svelte';
  import { mixedSpacesOf } from './spaces';

  let { page }: { page: Page } = $props();

  const { cluster, link } = $derived(page.site);
  const mixed = $derived(mixedSpacesOf(cluster?.nodes ?? []));
</script>

{#if cluster && link.phase === 'live' && cluster.voters.length > 1 && cluster.mayLose === 0}
  <p>No other node may be lost: without a majority nothing is driven.</p>
{/if}
{#if mixed || link.via}
  <p data-testid="spaces">
    {#if mixed}
      The nodes lie in different address spaces: {mixed}.
    {:else}
      This browser does not reach {link.node} at {cluster?.nodes.find(({ name }) => name === link.node)?.http}: a proxy or a firewall is in
      between, or the nodes lie in different address spaces.
    {/if}
    Browsers keep a page of a public address from calling private ones, and a page that reaches one node alone stops with it. Advertise addresses
    of one space, or set the browsers’ policy LocalNetworkAccessAllowedForUrls.
  </p>
{/if}

<style>
  p {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
    overflow-wrap: anywhere;
  }
</style>
