<!--
  The saved and the current value of each row, with ramp times and refusals. Equal rows are folded.
-->
<script lang="ts">
  import { formatDuration } from '../../format/time';
  import type { ComparedRow } from '../../gen/labkeeper/v1/preset_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Icon from '../parts/Icon.svelte';
  import InfoTable from '../parts/InfoTable.svelte';
  import CurrentValue from './CurrentValue.svelte';
  import RowHead from './RowHead.svelte';
  import { countRows, difference, quantity, tagOf } from './rows';

  interface Props {
    page: AppState;
    rows: readonly ComparedRow[];
    /** The headings of the two values. */
    saved?: string;
    current?: string;
    /** The tags of the ticked rows. If present, each row has a checkbox. */
    ticked?: readonly string[];
    ontick?: (tag: string, isTicked: boolean) => void;
  }
  let { page, rows, saved = 'Saved', current = 'Current', ticked, ontick }: Props = $props();

  let showsEqual = $state(false);
  const equalCount = $derived(rows.filter(({ equal }) => equal).length);
  const shown = $derived(
    rows.filter(
      (row) => showsEqual || !row.equal || row.warnings.length > 0 || ticked?.includes(tagOf(row)),
    ),
  );
</script>

{#if shown.length > 0}
  <InfoTable
    label="Comparison"
    heads={['Tag', `${saved} `, current, 'Difference']}
    rows={shown}
    idOf={tagOf}
  >
    {#snippet cells(row)}
      {const tag = $derived(tagOf(row))}
      {const labels = $derived(page.config.tagOf(tag)?.labels)}
      <RowHead
        {page}
        {tag}
        checked={ticked?.includes(tag) ?? false}
        onchange={ontick && ((isTicked) => ontick(tag, isTicked))}
      />
      <td data-head={saved}>
        <b>{quantity(row.saved?.value, row.saved?.unit || page.config.tagOf(tag)?.unit, labels)}</b>
      </td>
      <td data-head={current} class="value"><CurrentValue {page} {row} /></td>
      <td data-head="Difference">
        <div>
          {difference(row)}
          {#if row.rampMs > 0n && !row.equal}<span class="chip">
              Ramp of {formatDuration(Number(row.rampMs))}
            </span>{/if}
          {#if row.saved?.noWait}<span class="chip">No wait</span>{/if}
          {#if row.note}<p class="quiet">{row.note}</p>{/if}
          {#each row.warnings as warning, i (i)}<p><b>Warning:</b> {warning}.</p>{/each}
          {#each ticked ? row.refusals : [] as { message, remedy }, i (i)}<p
              class="error-text"
              title={remedy}
            >
              Refused: {message}
            </p>{/each}
        </div>
      </td>
    {/snippet}
  </InfoTable>
{/if}
{#if equalCount > 0}
  <div>
    <button class="ghost" aria-expanded={showsEqual} onclick={() => (showsEqual = !showsEqual)}>
      <Icon name={showsEqual ? 'down' : 'right'} />{countRows(equalCount)} equal
    </button>
  </div>
{/if}

<style>
  td {
    overflow-wrap: break-word;
  }
  p {
    max-width: 26em;
  }
</style>
