<!--
  The dialog that writes or edits a note. It opens when it is rendered. The draft is stored in the
  browser at each change, and stays until the site has confirmed the note or the user discards it.
-->
<script lang="ts">
  import { untrack } from 'svelte';
  import { ANYWHERE } from '../../access/permissions';
  import type { LogbookEntry } from '../../gen/labkeeper/v1/logbook_pb.js';
  import type { Draft } from '../../state/notes.svelte';
  import type { AppState } from '../../state/page.svelte';
  import { actionOf, REVIEW } from '../keys';
  import Check from '../parts/Check.svelte';
  import Icon from '../parts/Icon.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import TagPicker from '../parts/TagPicker.svelte';
  import TimeField from '../parts/TimeField.svelte';
  import ReasonFields from '../setpoint/ReasonFields.svelte';

  interface Props {
    page: AppState;
    /** The time of the event (UTC, ms). By default, it is the time of saving. */
    atMs?: number | undefined;
    about?: readonly string[] | undefined;
    /** A URL of the trends page, or its query. */
    trend?: string | undefined;
    /** The note to edit. */
    note?: LogbookEntry | undefined;
    onclose: () => void;
  }
  let { page, atMs, about = [], trend = '', note, onclose }: Props = $props();

  const TEXT_BYTES_MAX = 4_096;

  const id = $props.id();
  const number = untrack(() => note?.number ?? 0n);
  const stored = untrack(() => page.notes.loadDraft(number));
  const revision = $derived(note ? note.earlier.length + 1 : 0);

  let dialog = $state<HTMLDialogElement>();
  let button = $state<OperationButton>();
  let fields = $state<ReasonFields>();
  let isRestored = $state(stored !== undefined);
  let draft = $state.raw(stored ?? freshDraft());
  /**
   * The pin is sent only if the user changes it, so that an edit does not undo another user's
   * change to the pin.
   */
  const wasPinned = untrack(() => note?.pinned);

  const bytes = $derived(new TextEncoder().encode(draft.text).length);
  const isPinned = $derived(draft.pinned && draft.about.length > 0);
  const isOutdated = $derived(draft.revision < revision);
  const isPending = $derived(page.operations.all.get(`note ${id}`)?.isPending === true);
  const devices = $derived(
    Object.entries(page.config.site?.devices ?? {}).map(
      ([name, { segment }]) => `${segment}/${name}`,
    ),
  );

  $effect(() => dialog?.showModal());

  function freshDraft(): Draft {
    if (!note?.content)
      return {
        text: '',
        atMs,
        about,
        trend: trend.slice(trend.indexOf('?') + 1),
        pinned: false,
        revision: 0,
      };
    const { text, atUnixMs, endUnixMs } = note.content;
    const times = {
      atMs: Number(atUnixMs),
      endMs: endUnixMs === undefined ? undefined : Number(endUnixMs),
    };
    return {
      text,
      ...times,
      about: note.content.about,
      trend: note.content.trend,
      pinned: note.pinned,
      revision,
    };
  }

  /** Changed content is another request, so it loses the request id. */
  function update(change: Partial<Draft>) {
    draft = { ...draft, id: undefined, ...change };
    page.notes.saveDraft(number, draft.text ? draft : undefined);
  }

  const addSubject = (path: string) => update({ about: [...new Set([...draft.about, path])] });

  function discard() {
    page.notes.saveDraft(number, undefined);
    [draft, isRestored] = [freshDraft(), false];
  }

  function send(newId: string) {
    fields?.saveName();
    update({ id: draft.id ?? newId });
    const unixMs = (ms: number | undefined) =>
      ms === undefined ? undefined : BigInt(Math.round(ms));
    const { text, about, trend } = draft;
    const content = {
      text,
      about: [...about],
      trend,
      atUnixMs: unixMs(draft.atMs),
      endUnixMs: unixMs(draft.endMs),
    };
    const request = { id: draft.id ?? newId, content, actor: page.operator.actor };
    if (!note) return page.notes.api.add({ ...request, pinned: isPinned });
    return page.notes.api.edit({
      ...request,
      number,
      expectedRevision: draft.revision,
      ...(isPinned !== wasPinned && { pinned: isPinned }),
    });
  }

  function ondone() {
    page.notes.saveDraft(number, undefined);
    page.notes.refresh();
    dialog?.close();
  }

  function onkeydown(event: KeyboardEvent) {
    // The shortcuts of the page behind the dialog must not act.
    event.stopPropagation();
    if (actionOf(event, REVIEW) === 'confirm') void button?.run();
  }
</script>

<dialog data-keeps-input aria-labelledby={id} bind:this={dialog} {onclose} {onkeydown}>
  <h2 {id} class="page-title">{note ? `Edit note ${number}` : 'New note'}</h2>
  <fieldset disabled={isPending}>
    <label class="form-field">
      Note
      <textarea
        rows="4"
        value={draft.text}
        oninput={(event) => update({ text: event.currentTarget.value })}></textarea>
    </label>
    {#if bytes > TEXT_BYTES_MAX}
      <p class="error-text" role="alert">
        The text has {bytes} bytes, and the limit is {TEXT_BYTES_MAX}. Shorten it, or write two
        notes.
      </p>
    {/if}
    {#if isRestored}
      <p class="toolbar quiet">
        This is your unsaved draft. <button onclick={discard}>Discard draft</button>
      </p>
    {/if}
    {#if isOutdated && !isPending}
      <div class="card" role="alert">
        <b>{note?.writtenBy} has changed this note in the meantime:</b>
        <p class="text">{note?.content?.text}</p>
        <button onclick={() => update({ revision })}>Continue with my text</button>
      </div>
    {/if}
    <div class="toolbar">
      <div class="form-field">
        Time{note ? '' : ' (empty means now)'}
        <TimeField label="Time" value={draft.atMs} onchange={(atMs) => update({ atMs })} />
      </div>
      <div class="form-field">
        Until (optional)
        <TimeField label="Until" value={draft.endMs} onchange={(endMs) => update({ endMs })} />
      </div>
    </div>
    <div class="form-field">
      About{draft.about.length > 0 ? '' : ' (empty means the whole site)'}
      <div class="subjects">
        <select
          aria-label="Add a device"
          onchange={({ currentTarget }) => {
            addSubject(currentTarget.value);
            currentTarget.value = '';
          }}
        >
          <option value="">Add a device …</option>
          {#each devices.sort() as path (path)}<option>{path}</option>{/each}
        </select>
        <TagPicker {page} label="Add a tag" onpick={addSubject} />
      </div>
    </div>
    <div class="toolbar">
      {#each draft.about as path (path)}
        <button
          class="subject"
          aria-label="Remove {path}"
          onclick={() => update({ about: draft.about.filter((other) => other !== path) })}
        >
          {path}<Icon name="close" />
        </button>
      {/each}
      {#if draft.trend}
        <button
          class="subject"
          aria-label="Remove the link to the trend"
          onclick={() => update({ trend: '' })}
        >
          <Icon name="trend" />Link to the trend<Icon name="close" />
        </button>
      {/if}
    </div>
    {#if draft.about.length > 0}
      <Check
        text="Pin to the device and its setpoint reviews"
        checked={draft.pinned}
        onchange={(pinned) => update({ pinned })}
      />
    {/if}
    <div class="form-field">
      <ReasonFields {page} reason={undefined} onreason={() => {}} bind:this={fields} />
    </div>
  </fieldset>
  <div class="toolbar">
    <OperationButton
      {page}
      call={note ? 'EditNote' : 'AddNote'}
      on={draft.about.length > 0 ? draft.about : ANYWHERE}
      name="note {id}"
      {send}
      {ondone}
      disabled={draft.text.trim() === '' || bytes > TEXT_BYTES_MAX || isOutdated}
      needsLeader={false}
      primary
      bind:this={button}
    >
      {isPending ? 'Saving …' : 'Save'}
    </OperationButton>
    <button class="push" onclick={() => dialog?.close()}>Close</button>
  </div>
</dialog>

<style>
  dialog {
    width: 560px;
    padding: 16px;
    text-align: left;
    white-space: normal;
  }
  fieldset {
    display: flex;
    flex-direction: column;
    gap: 10px;
    min-width: 0;
    margin: 10px 0;
    padding: 0;
    border: 0;
  }
  fieldset > div:not(:has(*)) {
    display: none;
  }
  .subjects {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(220px, 1fr));
    gap: 8px;
    font-size: 1rem;
  }
  .subject,
  .text {
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
  .subject {
    border-color: transparent;
    background: var(--hover);
  }
</style>
