<!-- One restore: its state, the result of each row, and the buttons that stop or undo it. -->
<script lang="ts">
  import { presetsApi } from '../../api/presets';
  import { formatMoment } from '../../format/time';
  import type { PresetRestore } from '../../gen/labkeeper/v1/preset_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Icon from '../parts/Icon.svelte';
  import InfoTable from '../parts/InfoTable.svelte';
  import Link from '../parts/Link.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import { canOperate } from '../parts/phone';
  import RowHead from './RowHead.svelte';
  import { countRows, describeRow, hasSucceeded, isActive, quantity, quantityBefore } from './rows';

  interface Props {
    page: AppState;
    restore: PresetRestore;
    /** Whether the rows are shown until the user folds them. */
    isOpen: boolean;
    /** An older restore offers its undo only while its rows are shown. */
    isLatest: boolean;
    /** Absent while a review is open. */
    onundo: (() => void) | undefined;
  }
  let { page, restore, isOpen, isLatest, onundo }: Props = $props();

  let choice = $state<boolean>();
  const showsRows = $derived(choice ?? isOpen);
  const isRunning = $derived(restore.state === 'running');
  const title = $derived(`${restore.undo ? 'Undo' : 'Restore'} ${restore.state}`);
  const doneCount = $derived(restore.rows.filter(hasSucceeded).length);
  const cancel = () => presetsApi(page.client).cancel(restore.id, page.operator.actor);
</script>

<li data-state={restore.state}>
  <div class="toolbar">
    <button
      class="ghost icon"
      aria-label="Show the rows"
      aria-expanded={showsRows}
      onclick={() => (choice = !showsRows)}
    >
      <Icon name={showsRows ? 'down' : 'right'} />
    </button>
    <p>
      <span role="status"><b>{title}</b>, {doneCount} of {countRows(restore.rows.length)}</span>
      <span class="quiet">
        by {restore.actor} at {formatMoment(
          Number(restore.startedUnixMs),
          page.site.ms,
        )}{restore.reason && `: ${restore.reason}`}
      </span>
    </p>
    {#if isActive(restore) && page.isOperable}
      <OperationButton {page} call="CancelRestore" name="cancel restore {restore.id}" send={cancel}>
        Stop restore
      </OperationButton>
    {:else if onundo && (isLatest || showsRows) && canOperate(page)}
      <GuardedButton {page} call="StartRestore" onclick={onundo}>
        <Icon name="undo" />{restore.undo ? 'Reverse this undo' : 'Undo this restore'} …
      </GuardedButton>
    {/if}
  </div>
  {#if isRunning}<progress aria-label="Finished rows" max={restore.rows.length} value={doneCount}
    ></progress>{/if}
  {#if restore.state === 'failed'}<p class="error-text">{restore.error?.message}</p>{/if}
  {#if showsRows}
    <InfoTable
      label={title}
      heads={['Tag', 'Before', 'Target', 'Result']}
      rows={restore.rows}
      idOf={({ row }) => row?.tag ?? ''}
    >
      {#snippet cells(restored)}
        {const row = $derived(restored.row)}
        {const tag = $derived(row?.tag ?? '')}
        {const config = $derived(page.config.tagOf(tag))}
        <RowHead {page} {tag} />
        <td data-head="Before">{quantityBefore(restored, config)}</td>
        <td data-head="Target"><b>{quantity(row?.value, row?.unit, config?.labels)}</b></td>
        <td data-head="Result" class={{ quiet: !restored.commandId }}>
          <div>
            {#if hasSucceeded(restored)}<Icon name="check" />{/if}
            {describeRow(restored, isRunning)}
            {#if restored.ramp}<Link {page} to={{ page: 'tags', subject: tag }}>
                Open the ramp
              </Link>{/if}
          </div>
        </td>
      {/snippet}
    </InfoTable>
  {/if}
</li>

<style>
  li {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 6px;
    padding: 6px 0;
  }
  li[data-state='failed'] {
    padding-left: 8px;
    border-left: 4px solid var(--p1);
  }
  .toolbar p {
    flex: 1 1 10em;
    overflow-wrap: anywhere;
  }
  progress {
    width: 100%;
    height: 8px;
    accent-color: var(--ink);
  }
  td div {
    max-width: 26em;
    overflow-wrap: anywhere;
  }
</style>
