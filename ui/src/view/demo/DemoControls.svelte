<!--
  The part of the start screen that only the demo has. A visitor cuts a node's power while a ramp
  runs, and stops the cooling water.
-->
<script lang="ts">
  import { NodeRole } from '../../gen/labkeeper/v1/cluster_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import DemoNode from './DemoNode.svelte';
  import DemoRamp from './DemoRamp.svelte';
  import DemoWater from './DemoWater.svelte';
  import { DemoRequest } from './kill.svelte';

  /** `url` is the demo's control endpoint. */
  let { page, url }: { page: AppState; url: string } = $props();

  const request = new DemoRequest();
  /** The node whose power this tab has cut. The cluster notices that only after a second. */
  let cut = $state('');

  const nodes = $derived(
    [...(page.site.cluster?.nodes ?? [])]
      .sort((a, b) => a.name.localeCompare(b.name))
      .map(({ name, role }) => ({ name, isOff: name === cut || role === NodeRole.UNREACHABLE })),
  );
  const isOneOff = $derived(nodes.some(({ isOff }) => isOff));

  async function powerOff(node: string) {
    cut = node;
    await request.run(`${node} has no power. Another node takes over …`, () =>
      page.client.powerOff(url, node),
    );
    cut = '';
  }

  const powerOn = (node: string) =>
    request.run(`${node} is starting …`, async () => {
      await page.client.powerOn(url, node);
      return `${node} is on again. It gets its equipment back after half a minute.`;
    });
</script>

<section class="card" aria-label="Demonstration">
  <ul>
    {#each nodes as { name, isOff } (name)}
      <DemoNode {page} {name} {isOff}>
        {#if isOff}
          <button disabled={request.isPending} onclick={() => powerOn(name)}>Switch on</button>
        {:else}
          <button
            class="primary"
            disabled={request.isPending || isOneOff}
            title={isOneOff ? 'Switch the other node on first. A majority must run.' : undefined}
            onclick={() => powerOff(name)}
          >
            Cut the power
          </button>
        {/if}
      </DemoNode>
    {/each}
  </ul>
  <p role="status" class={{ quiet: !request.text }}>
    {request.text || 'Cut the power of the node that controls the furnace, and watch its ramp.'}
  </p>
  <div class="experiments">
    <DemoRamp {page} />
    <DemoWater {page} />
  </div>
</section>

<style>
  section {
    flex: none;
    display: grid;
    gap: 6px;
    padding: 10px 14px;
  }
  ul {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 250px), 1fr));
    gap: 8px;
  }
  p {
    font-size: 16px;
    line-height: 22px;
    font-weight: 600;
  }
  .quiet {
    font-weight: 400;
  }
  .experiments {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 320px), 1fr));
    gap: 8px 32px;
  }
  /* The sentence has two lines at most, and must not move the buttons below it. */
  @media (max-width: 699px) {
    p {
      min-height: 44px;
    }
  }
</style>
