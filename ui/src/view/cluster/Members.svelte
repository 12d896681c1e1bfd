<!--
  Shows the voters, how to add a node, and the site's feature level. On a node without a site, it
  shows a form to join one.
-->
<script lang="ts">
  import { formatList } from '../../format/list';
  import type { GetClusterStatusResponse } from '../../gen/labkeeper/v1/cluster_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import Panel from '../parts/Panel.svelte';
  import { canAdminister } from '../parts/phone';

  let {
    page,
    cluster,
    onraise,
  }: { page: AppState; cluster: GetClusterStatusResponse; onraise: () => void } = $props();

  let to = $state('');

  const { initialised, answeredBy, voters, nodes, mayLose, level, newestLevel } = $derived(cluster);
</script>

<Panel title="Members">
  {#if initialised}
    <p>
      Voting: {formatList(voters)}.{page.site.isFresh
        ? ` The site tolerates the loss of ${mayLose || 'none'} of them.`
        : ''} Its feature level is {level || 1}.
    </p>
    <p class="quiet">
      {#if page.access.me?.caFingerprint}To add a node, run the command that <code>
          labkeeper cluster invite
        </code> prints on that node.{:else}
        To add a node, start it, open Cluster in its web UI, and join {nodes.find(
          ({ name }) => name === answeredBy,
        )?.grpc}.{/if}
    </p>
    {#if level < newestLevel && canAdminister(page)}<div>
        <GuardedButton {page} call="RaiseLevel" onclick={onraise}>
          Raise the feature level
        </GuardedButton>
      </div>{/if}
  {:else}
    <p>{answeredBy} belongs to no site yet.</p>
    {#if canAdminister(page)}
      <div>
        <label>
          A node of the site <input
            placeholder="lab-a:7600"
            autocomplete="off"
            spellcheck="false"
            bind:value={to}
          />
        </label>
        <OperationButton
          {page}
          call="JoinCluster"
          name="join"
          send={() => page.client.joinCluster(to.trim())}
          disabled={!to.trim()}
          needsLeader={false}
          noRetry
          primary
        >
          Join
        </OperationButton>
      </div>
    {/if}
  {/if}
</Panel>

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 8px;
  }
</style>
