<!-- Shows who has control of a device, with buttons to request, take or release it. -->
<script lang="ts">
  import { controlOf } from '../../command/control';
  import { formatZonedClock } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import OperationButton from '../parts/OperationButton.svelte';

  interface Props {
    page: AppState;
    /** The device's path, or a tag's. */
    tag: string;
    onchange?: () => void;
  }
  let { page, tag, onchange = () => {} }: Props = $props();

  /**
   * The longest duration of a control lock, in ms. A closed tab blocks other users for at most this
   * long.
   */
  const CONTROL_MS = 600_000;

  const { query } = $derived(page.holders);
  $effect(() => page.holders.subscribe());

  const device = $derived(tag.split('/')[1] ?? '');
  const { actor } = $derived(page.operator);
  const control = $derived(query.data && controlOf(query.data.held, tag, page.config.site));
  const isMine = $derived(control?.holder === actor);
  const takeableFromMs = $derived(control?.asked && Number(control.asked.yieldsAtUnixMs));
  const formatTime = (unixMs: bigint | number) => `${formatZonedClock(Number(unixMs))}`;

  function ondone() {
    query.start();
    onchange();
  }
</script>

{#if query.data}
  <div class="control" data-testid="control">
    <p>
      {#if query.error}<span class="quiet">As of {formatTime(query.fetchedMs)}:</span>{/if}
      {#if !control}
        Not locked.{page.operator.name ? '' : ' To take control, enter your name at the top right.'}
      {:else}
        <b>{isMine ? 'You have' : `${control.holder} has`}</b> control of {control.scope} until {formatTime(
          control.untilUnixMs,
        )}{control.reason ? `: ${control.reason}` : ''}.
        {#if control.asked}
          {control.asked.actor === actor ? 'You have' : `${control.asked.actor} has`} requested it. It
          can be taken from {formatTime(control.asked.yieldsAtUnixMs)}.
        {/if}
      {/if}
    </p>
    {#if isMine && control}
      <OperationButton
        {page}
        call="GiveControl"
        on={tag}
        name="give {control.scope}"
        send={(id) => page.client.operations.giveControl({ id, scope: control.scope, actor })}
        {ondone}
      >
        Release control
      </OperationButton>
    {:else if control && takeableFromMs === undefined}
      <OperationButton
        {page}
        call="AskForControl"
        on={tag}
        name="ask {device}"
        send={(id) => page.client.operations.askForControl({ id, scope: control.scope, actor })}
        {ondone}
      >
        Request control
      </OperationButton>
    {:else}
      <OperationButton
        {page}
        call="TakeControl"
        on={tag}
        name="take {device}"
        disabled={!page.operator.name || page.site.ms < (takeableFromMs ?? 0)}
        send={(id) =>
          page.client.operations.takeControl({
            id,
            scope: `device/${device}`,
            actor,
            client: 'page',
            holdMs: CONTROL_MS,
          })}
        {ondone}
      >
        Take control
      </OperationButton>
    {/if}
  </div>
{/if}

<style>
  .control {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: space-between;
    gap: 4px 8px;
  }
</style>
