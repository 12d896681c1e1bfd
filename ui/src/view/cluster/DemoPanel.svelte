<!--
  A panel that only the demo has: a button that kills the leader, and the duration of the outage.
-->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import Panel from '../parts/Panel.svelte';
  import { type LeaderKill, describeKill, describeKillError } from './leader-kill';

  /** `url` is the demo's control endpoint. */
  let { page, url }: { page: AppState; url: string } = $props();

  let attempt = $state.raw<LeaderKill>();

  async function kill() {
    const started: LeaderKill = { leader: page.site.link.node, at: page.now() };
    attempt = started;
    try {
      attempt = { ...started, outage: await page.client.killLeader(url) };
    } catch (error) {
      attempt = { ...started, error: describeKillError(error) };
    }
  }

  const isPending = $derived(attempt !== undefined && !attempt.outage && !attempt.error);
</script>

<Panel title="Demonstration">
  <p>
    <button disabled={isPending} onclick={kill}>Kill the leader</button>
    <span role="status">
      {attempt
        ? describeKill(attempt, page.site.link.switched)
        : 'Simulates a power cut. The node restarts after a few seconds.'}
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
