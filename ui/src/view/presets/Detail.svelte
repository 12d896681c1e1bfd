<!-- One preset: its heading, and its comparison, editor, update or deletion. -->
<script lang="ts">
  import { fromJson } from '@bufbuild/protobuf';
  import { presetsApi } from '../../api/presets';
  import { formatMoment } from '../../format/time';
  import {
    type GetPresetResponse,
    GetPresetResponseSchema,
    type PresetSummary,
  } from '../../gen/labkeeper/v1/preset_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Icon from '../parts/Icon.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import Review from '../parts/Review.svelte';
  import { draftOf } from './draft';
  import Editor from './Editor.svelte';
  import SaveForm from './SaveForm.svelte';
  import Status from './Status.svelte';
  import { splitTitle } from './title';

  interface Props {
    page: AppState;
    /** It must not change. */
    name: string;
    all: readonly PresetSummary[];
    /** Called when the preset may have changed. */
    onchange: () => void;
    ondelete: (name: string) => void;
  }
  let { page, name, all, onchange, ondelete }: Props = $props();

  const api = $derived(presetsApi(page.client));
  const summary = $derived(all.find((preset) => preset.name === name));
  const { title, text } = $derived(splitTitle(name, summary?.description ?? ''));
  const other = $derived(page.address.route.tab);
  /** The open form. For the editor, it is the revision that is edited. */
  let form = $state.raw<'update' | 'delete' | GetPresetResponse | undefined>(formWithDraft());

  /** The revision that the user saw on pressing Delete. The site refuses to delete a later one. */
  let deletedRevision = 0n;

  function askToDelete() {
    deletedRevision = summary?.revision?.revision ?? 0n;
    form = 'delete';
  }

  function formWithDraft() {
    if (!page.isOperable) return undefined;
    const edited = draftOf(page, 'edit', name).load()?.stored;
    if (edited) return fromJson(GetPresetResponseSchema, edited, { ignoreUnknownFields: true });
    return draftOf(page, 'save', name).load() && ('update' as const);
  }

  function close() {
    form = undefined;
    onchange();
  }

  async function remove(id: string, reason: string) {
    await api.remove({
      id,
      name,
      reason,
      expectedRevision: deletedRevision,
      actor: page.operator.actor,
    });
    ondelete(name);
  }
</script>

<section class="card" aria-label="Preset {name}">
  <header>
    <h2 class="page-title">{title}</h2>
    {#if text}<p>{text}</p>{/if}
    {#if summary?.revision}
      {const { revision, author, timeUnixNs } = $derived(summary.revision)}
      <p class="quiet small">
        Revision {revision}, saved by {author} at {formatMoment(
          Number(timeUnixNs / 1_000_000n),
          page.site.ms,
        )}
      </p>
    {/if}
  </header>
  {#if form === 'update'}<SaveForm {page} existing={name} onclose={close} />
  {:else if form === 'delete'}
    <Review {page} call="DeleteDocument" title="Delete preset" send={remove} onclose={close}>
      No device is written, and a running restore continues. <code>labkeeper preset revert</code> can
      bring the preset back.
    </Review>
  {:else if form}<Editor {page} {name} stored={form} newest={summary?.revision} onclose={close} />
  {:else}
    {#if summary}
      <div class="toolbar">
        <label>
          Compare with
          <select
            value={other}
            onchange={(event) => page.address.go({ tab: event.currentTarget.value })}
          >
            <option value="">the lab</option>
            {#each all.filter((preset) => preset !== summary) as preset (preset.name)}<option
                value={preset.name}
              >
                {splitTitle(preset.name, preset.description).title}
              </option>{/each}
          </select>
        </label>
        {#if page.isOperable}
          <GuardedButton {page} call="SavePreset" onclick={() => (form = 'update')}>
            <Icon name="save" />Save current values …
          </GuardedButton>
          <OperationButton
            {page}
            call="SavePreset"
            name="load preset {name}"
            send={async () => (form = await api.get(name))}
            noRetry
          >
            <Icon name="edit" />Edit
          </OperationButton>
          <GuardedButton {page} call="DeleteDocument" onclick={askToDelete}>
            <Icon name="trash" />Delete …
          </GuardedButton>
        {/if}
      </div>
    {/if}
    {#key other}<Status {page} {name} {other} />{/key}
  {/if}
</section>

<style>
  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 12px;
    padding: 12px 16px;
  }
  header {
    overflow-wrap: anywhere;
  }
  label {
    margin-right: auto;
    color: var(--ink2);
  }
  select {
    max-width: 200px;
  }
</style>
