<!--
  Previews and confirms an operation on a node or on the site's feature level, using a fresh cluster
  status.
-->
<script lang="ts">
  import { Query } from '../../state/query.svelte';
  import type { AppState } from '../../state/page.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import Review from '../parts/Review.svelte';
  import { type ClusterOp, previewOperation, titleOf } from './preview';

  let {
    page,
    op,
    node,
    onclose,
  }: { page: AppState; op: ClusterOp; node: string; onclose: () => void } = $props();

  const CALLS = {
    drain: 'DrainNode',
    undrain: 'UndrainNode',
    lead: 'TransferLeader',
    remove: 'LeaveCluster',
    raise: 'RaiseLevel',
  } as const;

  // svelte-ignore state_referenced_locally (`page` never changes)
  const explained = new Query(page.client.explainCluster, page.timer);
  $effect(() => explained.start());

  const hasId = $derived(op === 'drain' || op === 'undrain');
  const preview = $derived(explained.data && previewOperation(op, node, explained.data));

  function send(id: string, reason: string): Promise<unknown> {
    if (op === 'lead') return page.client.transferLeader(node);
    if (op === 'remove') return page.client.removeNode(node, page.operator.actor);
    if (op === 'raise') return page.client.raiseLevel(page.operator.actor);
    const request = { id, node, actor: page.operator.actor, reason };
    return op === 'drain' ? page.client.drainNode(request) : page.client.undrainNode(request);
  }
</script>

<Review
  {page}
  call={CALLS[op]}
  title={titleOf(op, node)}
  canConfirm={preview?.canConfirm ?? false}
  needsName={op !== 'lead'}
  hasReasonField={hasId}
  noRetry={!hasId}
  {send}
  {onclose}
>
  <QueryResult query={explained} subject="The preview">
    {#snippet children()}
      {#each preview?.sentences ?? [] as sentence (sentence)}<p>{sentence}</p>{/each}
    {/snippet}
  </QueryResult>
</Review>
