<!--
  The cluster page: nodes, segment owners and takeover times. Draining, undraining, leader transfer
  and removal show a preview first.
-->
<script lang="ts" module>
  import { REVIEW } from '../keys';

  export const title = 'Cluster';
  export const digit = 7;
  export const audience = 'viewers';
  export const isSecondary = true;
  export const keys = [REVIEW];
</script>

<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import Check from '../parts/Check.svelte';
  import type { ClusterOp } from './preview';
  import DemoPanel from './DemoPanel.svelte';
  import Members from './Members.svelte';
  import NodeReview from './NodeReview.svelte';
  import Nodes from './Nodes.svelte';
  import Segments from './Segments.svelte';
  import LeaderChanges from './LeaderChanges.svelte';
  import Takeovers from './Takeovers.svelte';
  import Warnings from './Warnings.svelte';

  let { page }: { page: AppState } = $props();

  let pending = $state.raw<{ op: ClusterOp; node: string }>();
</script>

{#if page.site.cluster}
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (a read-only user has no button to focus for keyboard scrolling) -->
  <div tabindex="0">
    {#if page.site.cluster.demonstration}<DemoPanel
        {page}
        url={page.site.cluster.demonstration}
      />{/if}
    <Nodes {page} onoperation={(op, { name }) => (pending = { op, node: name })} />
    {#if pending}
      {#key pending}<NodeReview {page} {...pending} onclose={() => (pending = undefined)} />{/key}
    {/if}
    {#if !page.access.isRemote}<Warnings {page} />{/if}
    {#if page.site.cluster.segments.length > 0}
      <Segments {page} />
      {#if !page.access.isRemote}<Takeovers {page} />{/if}
    {/if}
    <LeaderChanges {page} />
    <Check
      text="Show terms, epochs and log indexes"
      checked={page.operator.hasInternals}
      onchange={(isOn) => page.operator.setInternals(isOn)}
    />
    {#if !page.access.isRemote}<Members
        {page}
        cluster={page.site.cluster}
        onraise={() => (pending = { op: 'raise', node: '' })}
      />{/if}
  </div>
{/if}

<style>
  div {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 10px;
  }
</style>
