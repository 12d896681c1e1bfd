<!-- Setup instructions for a site that has nothing to show. -->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import Icon from '../parts/Icon.svelte';

  let { page }: { page: AppState } = $props();

  const cluster = $derived(page.site.cluster);
  const grpc = $derived(
    cluster?.nodes.find(({ name }) => name === cluster.answeredBy)?.grpc ??
      cluster?.nodes[0]?.grpc ??
      'HOST:7600',
  );
</script>

<section class="card" data-testid="empty">
  <Icon name="device" size={32} />
  {#if cluster && !cluster.initialised}
    <h2>{cluster.answeredBy || 'This node'} runs, but belongs to no site yet</h2>
    <p>Initialize a new site on it:</p>
    <code>labkeeper cluster init --endpoint {grpc}</code>
    <p>or join the site of another node:</p>
    <code>labkeeper cluster join --endpoint {grpc} --to OTHER:7600</code>
  {:else if cluster && cluster.siteVersion === 0n}
    <h2>The cluster runs, but has no devices yet</h2>
    <p>Configure segments, devices and tags, and apply the file:</p>
    <code>labkeeper site apply site.toml --endpoint {grpc}</code>
  {:else if page.tags.loaded}
    <h2>The site has no tags</h2>
    <p>Its configuration has no device with a tag. Add one, and apply the file:</p>
    <code>labkeeper site apply site.toml --endpoint {grpc}</code>
  {:else}
    <h2>Waiting for values …</h2>
    <p class="quiet">
      Sockets to {page.site.link.known}
      {page.site.link.known === 1 ? 'node' : 'nodes'}, {page.site.link.reachable} responding.
    </p>
  {/if}
</section>

<style>
  section {
    display: flex;
    flex-direction: column;
    align-items: center;
    gap: 10px;
    padding: 48px 24px;
    text-align: center;
  }
  h2 {
    font-size: 15px;
  }
</style>
