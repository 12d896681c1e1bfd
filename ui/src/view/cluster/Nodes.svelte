<!-- A card for each node, with its role, progress, alarms and operations. -->
<script lang="ts">
  import { isAnnunciated } from '../../data/alarms';
  import { describeLiveAlarm, priorityOf } from '../../format/alarm';
  import { isAboutNode } from '../../format/system-alarm';
  import { NodeRole, type NodeStatus } from '../../gen/labkeeper/v1/cluster_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import { canAdminister } from '../parts/phone';
  import type { ClusterOp } from './preview';
  import { summarizeNode, summarizeLastStatus, describeHost } from './node-summary';

  let {
    page,
    onoperation,
  }: { page: AppState; onoperation: (op: ClusterOp, node: NodeStatus) => void } = $props();

  const cluster = $derived(page.site.cluster);
  const nodes = $derived(cluster?.nodes ?? []);
  const leaderIndex = $derived(
    nodes.find(({ role }) => role === NodeRole.LEADER)?.appliedIndex ?? 0n,
  );
  const isLive = $derived(page.site.link.phase === 'live');

  /**
   * Checks whether this is the leader that the UI has just lost. The last status still lists it as
   * alive.
   */
  const isLost = ({ name, role }: NodeStatus) =>
    role === NodeRole.LEADER && page.site.link.phase === 'lost' && page.site.link.node === name;
  const isResponding = (node: NodeStatus) =>
    page.site.isFresh && node.role !== NodeRole.UNREACHABLE && !isLost(node);

  function currentSummary(node: NodeStatus) {
    if (isResponding(node))
      return summarizeNode(
        node,
        { term: cluster?.term ?? 0n, leaderIndex },
        page.operator.hasInternals,
      );
    const summary = summarizeLastStatus(
      node,
      page.site.known.get(node.name),
      page.operator.hasInternals,
    );
    return node.role === NodeRole.UNREACHABLE
      ? summary
      : { ...summary, role: isLost(node) ? 'Connection lost' : 'Status unknown' };
  }
  const alarmsOf = ({ name }: NodeStatus) =>
    page.alarms.all.filter((alarm) => isAnnunciated(alarm) && isAboutNode(alarm.alarm, name));
  const ownedCount = ({ name }: NodeStatus) =>
    (cluster?.segments ?? []).filter(({ owner }) => owner === name).length;
</script>

<section class="nodes" aria-label="Nodes">
  {#each nodes as node (node.name)}
    {const summary = $derived(currentSummary(node))}
    <article class={['card', { down: !isResponding(node) }]} aria-label="Node {node.name}">
      <h2>
        {#if !isResponding(node)}<span class="mark bad" aria-hidden="true">?</span>{/if}
        {node.name} <span class="role">{summary.role}</span>
        {#if node.draining}<span class="draining">
            {ownedCount(node) > 0 ? `Draining, ${ownedCount(node)} left` : 'Drained'}
          </span>{/if}
      </h2>
      <!-- Read-only viewers do not get the log position. -->
      {#if !page.access.isRemote}
        <p>{summary.progress}</p>
        <p class="quiet">{summary.more}</p>
      {/if}
      {#if isResponding(node)}<p class="quiet">{describeHost(node)}</p>{/if}
      {#each alarmsOf(node) as alarm (alarm.alarm)}
        {const priority = $derived(priorityOf(alarm.priority))}
        <p class="alarm">
          {#if priority}<PriorityMark {priority} small />{/if}{describeLiveAlarm(
            alarm,
            page.config.site,
          ).displayName}
        </p>
      {/each}
      {#if page.site.isFresh && canAdminister(page)}
        <div class="actions">
          {#if isResponding(node)}
            <GuardedButton
              {page}
              call="DrainNode"
              disabled={!isLive}
              onclick={() => onoperation(node.draining ? 'undrain' : 'drain', node)}
            >
              {node.draining ? 'Undrain' : 'Drain'}
            </GuardedButton>
            {#if node.role === NodeRole.FOLLOWER}<GuardedButton
                {page}
                call="TransferLeader"
                disabled={!isLive}
                onclick={() => onoperation('lead', node)}
              >
                Make leader
              </GuardedButton>{/if}
          {/if}
          {#if nodes.length > 1}<GuardedButton
              {page}
              call="LeaveCluster"
              disabled={!isLive}
              onclick={() => onoperation('remove', node)}
            >
              Remove
            </GuardedButton>{/if}
        </div>
      {/if}
    </article>
  {/each}
</section>

<style>
  .nodes {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(230px, 100%), 1fr));
    gap: 10px;
  }
  article {
    display: flex;
    flex-direction: column;
    padding: 12px 14px;
  }
  p::first-letter {
    text-transform: uppercase;
  }
  h2 {
    margin-bottom: 4px;
    font-size: 15px;
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 8px;
  }
  .role {
    font-size: 1rem;
    font-weight: 400;
    color: var(--ink2);
  }
  .draining {
    color: var(--p2);
  }
  .alarm {
    display: flex;
    align-items: center;
    gap: 6px;
  }
  .down {
    background: none;
    border-style: dashed;
  }
  .actions {
    display: flex;
    flex-wrap: wrap;
    gap: 6px;
    margin-top: auto;
    padding-top: 8px;
  }
  .actions :global(button) {
    min-height: 24px;
    padding: 1px 8px;
  }
</style>
