<!-- What will happen if something is done with a node or the site's level: asked of the site at this moment. -->
<script lang="ts">
  import { Asked } from '../../state/asked.svelte';
  import type { Page } from '../../state/page.svelte';
  import Known from '../parts/Known.svelte';
  import Review from '../parts/Review.svelte';
  import { type Deed, outlookOf, titleOf } from './deed';

  let { page, deed, node, onclose }: { page: Page; deed: Deed; node: string; onclose: () => void } = $props();

  const CALLS = {
    drain: 'DrainNode',
    undrain: 'UndrainNode',
    lead: 'TransferLeader',
    remove: 'LeaveCluster',
    raise: 'RaiseLevel',
  } as const;

  // svelte-ignore state_referenced_locally (the page is the same for as long as this is there)
  const explained = new Asked(page.client.explainCluster, page.timer);
  $effect(() => explained.start());

  const hasId = $derived(deed === 'drain' || deed === 'undrain');
  const outlook = $derived(explained.answer && outlookOf(deed, node, explained.answer));

  function hand(id: string, reason: string): Promise<unknown> {
    if (deed === 'lead') return page.client.transferLeader(node);
    if (deed === 'remove') return page.client.removeNode(node, page.operator.actor);
    if (deed === 'raise') return page.client.raiseLevel(page.operator.actor);
    const request = { id, node, actor: page.operator.actor, reason };
    return deed === 'drain' ? page.client.drainNode(request) : page.client.undrainNode(request);
  }
</script>

<Review
  {page}
  call={CALLS[deed]}
  title={titleOf(deed, node)}
  isPossible={outlook?.isPossible ?? false}
  takesName={deed !== 'lead'}
  takesReason={hasId}
  isOnce={!hasId}
  {hand}
  {onclose}
>
  <Known asked={explained} what="What will happen">
    {#snippet children()}
      {#each outlook?.sentences ?? [] as sentence (sentence)}<p>{sentence}</p>{/each}
    {/snippet}
  </Known>
</Review>
