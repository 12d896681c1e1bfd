<!--
  Edits a stored preset: the order of its rows, their values, and whether a restore waits for them.
  It writes to no device.
-->
<script lang="ts">
  import { toJson } from '@bufbuild/protobuf';
  import { presetsApi } from '../../api/presets';
  import { formatSetpoint, parseEntry } from '../../command/entry';
  import { formatUnit } from '../../format/number';
  import type { DocumentRevision } from '../../gen/labkeeper/v1/document_pb.js';
  import {
    type GetPresetResponse,
    GetPresetResponseSchema,
    type PresetRow,
  } from '../../gen/labkeeper/v1/preset_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Check from '../parts/Check.svelte';
  import Icon from '../parts/Icon.svelte';
  import InfoTable from '../parts/InfoTable.svelte';
  import Review from '../parts/Review.svelte';
  import { draftOf } from './draft';
  import RowHead from './RowHead.svelte';

  interface Props {
    page: AppState;
    name: string;
    /** The revision from which the draft starts. */
    stored: GetPresetResponse;
    /** The site's current revision; undefined if the preset has been deleted. */
    newest: DocumentRevision | undefined;
    onclose: () => void;
  }
  let { page, name, stored, newest, onclose }: Props = $props();

  // svelte-ignore state_referenced_locally
  const draft = draftOf(page, 'edit', name);
  // svelte-ignore state_referenced_locally
  let rows = $state.raw(stored.preset?.rows ?? []);
  // svelte-ignore state_referenced_locally
  let description = $state(stored.preset?.description ?? '');
  /** The typed values, by tag. */
  let typed = $state(draft.load()?.typed ?? {});
  /** The newer revision that the user has agreed to replace. */
  let replaced = $state<bigint>();

  const newestNumber = $derived(newest?.revision ?? 0n);

  $effect(() => {
    const preset = stored.preset && { ...stored.preset, description, rows };
    draft.save({ stored: toJson(GetPresetResponseSchema, { ...stored, preset }), typed });
  });

  function close() {
    draft.save(undefined);
    onclose();
  }

  function entryOf({ tag, value }: PresetRow) {
    const [text, config] = [typed[tag], page.config.tagOf(tag)];
    return text === undefined
      ? { value, problem: '' }
      : parseEntry(text, config?.type ?? 'f64', config?.labels);
  }

  function move(row: PresetRow, by: number) {
    const others = rows.filter((other) => other !== row);
    others.splice(rows.indexOf(row) + by, 0, row);
    rows = others;
  }

  async function send(id: string, reason: string) {
    const preset = {
      description,
      rows: rows.map((row) => ({ ...row, value: entryOf(row).value })),
    };
    const expectedRevision = replaced ?? stored.revision?.revision ?? 0n;
    await presetsApi(page.client).save({
      id,
      name,
      preset,
      reason,
      expectedRevision,
      actor: page.operator.actor,
    });
    // The user may have left the page while the request was pending.
    draft.save(undefined);
  }
</script>

<Review
  {page}
  call="SavePreset"
  title="Save changes"
  canConfirm={rows.every((row) => entryOf(row).value)}
  {send}
  onclose={close}
>
  <div class="editor">
    <label class="form-field">
      Description <input bind:value={description} placeholder="optional" />
    </label>
    <InfoTable
      label="Rows"
      heads={['Tag', 'Value', 'Next row', 'Order']}
      {rows}
      idOf={({ tag }) => tag}
    >
      {#snippet cells(row)}
        {const { tag } = $derived(row)}
        <RowHead {page} {tag} />
        <td data-head="Value">
          <div>
            <input
              aria-label="Value of {tag}"
              size="9"
              bind:value={
                () => typed[tag] ?? formatSetpoint(row.value, page.config.tagOf(tag)?.labels),
                (text) => (typed[tag] = text)
              }
            />
            {formatUnit(row.unit)}
            <p class="error-text">{entryOf(row).problem}</p>
          </div>
        </td>
        <td data-head="Next row">
          <Check
            text="Waits for this one"
            checked={!row.noWait}
            onchange={(waits) =>
              (rows = rows.map((other) => (other === row ? { ...row, noWait: !waits } : other)))}
          />
        </td>
        <td data-head="Order" class="order">
          <button
            class="ghost icon"
            aria-label="Move {tag} up"
            disabled={row === rows[0]}
            onclick={() => move(row, -1)}
          >
            <Icon name="up" />
          </button>
          <button
            class="ghost icon"
            aria-label="Move {tag} down"
            disabled={row === rows.at(-1)}
            onclick={() => move(row, 1)}
          >
            <Icon name="down" />
          </button>
          <button
            class="ghost icon"
            aria-label="Remove {tag}"
            disabled={rows.length === 1}
            onclick={() => (rows = rows.filter((other) => other !== row))}
          >
            <Icon name="trash" />
          </button>
        </td>
      {/snippet}
    </InfoTable>
    {#if !newest || newestNumber > (stored.revision?.revision ?? 0n)}
      <Check
        text={newest
          ? `Replace revision ${newestNumber}, which ${newest.author} has saved in the meantime`
          : 'Create the deleted preset again'}
        checked={replaced === newestNumber}
        onchange={(isOn) => (replaced = isOn ? newestNumber : undefined)}
      />
    {/if}
  </div>
</Review>

<style>
  .editor {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 8px;
  }
  .order {
    white-space: nowrap;
  }
</style>
