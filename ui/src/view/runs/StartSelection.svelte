<!--
  Selects the tag `running` of a program that needs select before operate, and asks a second user if
  the tag needs two.
-->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import Countersign from '../setpoint/Countersign.svelte';

  /** `id` is the request id of the start. `isSelected` says whether the start can be sent. */
  let {
    page,
    tag,
    id,
    isSelected = $bindable(),
  }: { page: AppState; tag: string; id: string; isSelected: boolean } = $props();

  /** Polling interval, in ms. The second user may sign in another browser. */
  const EVERY_MS = 1_000;

  const stableTag = $derived(tag);
  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(
    () => page.client.operations.explain(tag, page.operator.actor),
    page.timer,
    EVERY_MS,
  );
  $effect(query.start);
  $effect(() => page.tags.subscribe([stableTag]));

  const reading = $derived(page.tags.snapshots >= 0 ? page.tags.readingOf(tag) : undefined);
  const selection = $derived(query.data?.selection?.id === id ? query.data.selection : undefined);
  const leftMs = $derived(Number(selection?.untilUnixMs ?? 0) - page.site.ms);
  $effect(() => {
    isSelected = leftMs > 0 && (!query.data?.twoPerson || !!selection?.countersignedBy);
  });

  const select = () =>
    page.client.operations.select({
      id,
      tag,
      value: { kind: { case: 'boolean', value: true } },
      actor: page.operator.actor,
      client: 'page',
    });
</script>

{#if selection && leftMs > 0}
  <p><b>Selected for {Math.ceil(leftMs / 1_000)} s.</b></p>
  {#if query.data?.twoPerson && reading}<Countersign
      {page}
      {reading}
      {selection}
      ondone={query.start}
    />{/if}
{:else}
  <div class="toolbar">
    This program must be selected first.
    <OperationButton
      {page}
      call="SelectTag"
      on={tag}
      name="Select {tag}"
      send={select}
      ondone={query.start}
    >
      Select
    </OperationButton>
  </div>
{/if}
