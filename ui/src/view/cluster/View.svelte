<!-- The nodes, who drives what, and how long each takeover took. A node is drained, let back in or made the leader after a look at what will
     happen. -->
<script lang="ts" module>
  import { REVIEW } from '../keys';

  export const title = 'Cluster';
  export const digit = 7;
  export const isRare = true;
  export const keys = [REVIEW];
</script>

<script lang="ts">
  import type { Page } from '../../state/page.svelte';
  import type { Deed } from './deed';
  import Demonstration from './Demonstration.svelte';
  import NodeReview from './NodeReview.svelte';
  import Nodes from './Nodes.svelte';
  import Segments from './Segments.svelte';
  import Takeovers from './Takeovers.svelte';

  let { page }: { page: Page } = $props();

  let asked = $state.raw<{ deed: Deed; node: string }>();
</script>

{#if page.site.cluster}
  <div>
    {#if page.site.cluster.demonstration}<Demonstration {page} url={page.site.cluster.demonstration} />{/if}
    <Nodes {page} ondeed={(deed, { name }) => (asked = { deed, node: name })} />
    {#if asked}
      {#key asked}<NodeReview {page} {...asked} onclose={() => (asked = undefined)} />{/key}
    {/if}
    <Segments {page} />
    <Takeovers {page} />
  </div>
{/if}

<style>
  div {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 10px;
  }
</style>
