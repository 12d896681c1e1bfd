<!--
  A panel that only the demo has: a button that kills the leader, and the duration of the outage.
-->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import { DemoRequest } from '../demo/kill.svelte';
  import Panel from '../parts/Panel.svelte';

  /** `url` is the demo's control endpoint. */
  let { page, url }: { page: AppState; url: string } = $props();

  const request = new DemoRequest();
  const kill = () =>
    request.run(`Killing ${page.site.link.node} …`, () => page.client.killLeader(url));
</script>

<Panel title="Demonstration">
  <p>
    <button disabled={request.isPending} onclick={kill}>Kill the leader</button>
    <span role="status">
      {request.text || 'Simulates a power cut. The node restarts after a few seconds.'}
    </span>
  </p>
</Panel>

<style>
  p {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 6px 12px;
  }
</style>
