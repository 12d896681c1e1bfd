<!--
  Saves the current or past values of some tags as a new preset, or as a new revision of an existing
  one.
-->
<script lang="ts">
  import { describeError } from '../../api/client';
  import { presetsApi } from '../../api/presets';
  import type { CapturePresetResponse } from '../../gen/labkeeper/v1/preset_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import Check from '../parts/Check.svelte';
  import InfoTable from '../parts/InfoTable.svelte';
  import Review from '../parts/Review.svelte';
  import TimeField from '../parts/TimeField.svelte';
  import { draftOf } from './draft';
  import RowHead from './RowHead.svelte';
  import { countRows, quantity, selectorOf } from './rows';
  import { joinTitle, presetName, splitTitle } from './title';

  /**
   * `existing` is the name of the preset to update, or empty. `onclose` receives the saved preset's
   * name.
   */
  let {
    page,
    existing,
    onclose,
  }: { page: AppState; existing: string; onclose: (saved: string) => void } = $props();

  /** The values are collected after this pause in typing, in ms. */
  const TYPING_MS = 250;
  const HOUR_MS = 3_600_000;

  const api = $derived(presetsApi(page.client));
  // svelte-ignore state_referenced_locally
  const draft = draftOf(page, 'save', existing);
  const kept = draft.load();
  let typedName = $state(kept?.typedName ?? '');
  let description = $state(kept?.description);
  let globs = $state(kept?.globs ?? '');
  let isPast = $state(kept?.isPast ?? false);
  // svelte-ignore state_referenced_locally
  let atMs = $state<number | undefined>(kept?.atMs ?? Math.floor(page.site.ms - HOUR_MS));
  let unticked = $state(kept?.unticked ?? {});
  let captured = $state.raw<CapturePresetResponse>();
  let isLoading = $state(true);
  let error = $state('');
  let attempt = $state(0);
  let saved = '';

  const name = $derived(existing || presetName(typedName));
  const before = $derived(splitTitle(name, captured?.preset?.description ?? ''));
  const title = $derived(existing || typedName.trim() === name ? before.title : typedName.trim());
  const isFilled = $derived(
    typedName !== '' ||
      globs !== '' ||
      description !== undefined ||
      Object.keys(unticked).length > 0,
  );
  const segments = $derived(Object.keys(page.config.site?.segments ?? {}));
  const rows = $derived((captured?.preset?.rows ?? []).filter(({ tag }) => !unticked[tag]));
  const differing = $derived(rows.filter(({ tag }) => captured?.differences[tag]));

  const replaced = $derived(
    captured?.revision ? new Query(() => api.get(name), page.timer) : undefined,
  );
  $effect(() => replaced?.start());
  const replacedAuthor = $derived.by(() => {
    const stored = replaced?.data?.revision;
    return stored && stored.revision === captured?.revision ? stored.author : '';
  });

  $effect(() => draft.save({ typedName, description, globs, isPast, atMs, unticked }));

  $effect(() => {
    const selectors = globs
      .split(/[\s,]+/)
      .filter(Boolean)
      .map((word) => selectorOf(word, page.config.site));
    if (selectors.length === 0 && !existing) selectors.push('**');
    const request = { selectors, name, atUnixMs: BigInt(isPast ? (atMs ?? 1) : 0) };
    let isCurrent = attempt >= 0;
    isLoading = true;
    const cancel = page.timer.after(TYPING_MS, async () => {
      const result = await api
        .capture(request)
        .catch((failure: unknown) => describeError(failure).message);
      if (isCurrent)
        [captured, error, isLoading] =
          typeof result === 'string' ? [undefined, result, false] : [result, '', false];
    });
    return () => {
      isCurrent = false;
      cancel();
    };
  });

  async function send(id: string, reason: string) {
    const preset = { rows, description: joinTitle(name, title, description ?? before.text) };
    await api.save({
      id,
      name,
      preset,
      reason,
      expectedRevision: captured?.revision ?? 0n,
      actor: page.operator.actor,
    });
    saved = name;
    // The user may have left the page while the request was pending.
    draft.save(undefined);
  }

  /** Escape would close the review, and discard what the user has entered. Cancel does that. */
  function keepOnEscape(event: KeyboardEvent) {
    if (event.key === 'Escape' && isFilled) event.stopPropagation();
  }

  function close() {
    draft.save(undefined);
    onclose(saved);
  }
</script>

<div class="keys" role="presentation" onkeydowncapture={keepOnEscape}>
  <Review
    {page}
    call="SavePreset"
    title={captured?.revision ? 'Replace preset' : 'Save preset'}
    canConfirm={name !== '' && rows.length > 0 && !isLoading}
    {send}
    onclose={close}
  >
    <div class="form">
      <div class="fields">
        {#if !existing}<label class="form-field">
            Name <input bind:value={typedName} placeholder="such as Night shift" />
          </label>{/if}
        <label class="form-field">
          Description
          <input
            bind:value={() => description ?? before.text, (text) => (description = text)}
            placeholder="optional"
          />
        </label>
        <label class="form-field">
          Tags
          <input
            bind:value={globs}
            list="preset-segments"
            placeholder={existing ? 'the same as before' : 'all; filter by valve or cryo/**'}
          />
        </label>
        <datalist id="preset-segments">
          {#each segments as segment (segment)}<option value="{segment}/**"></option>{/each}
        </datalist>
      </div>
      {#if typedName.trim() && !name}<p class="error-text">
          Add a Latin letter or a digit. Commands and programs need it for the preset’s name.
        </p>
      {:else if title !== name && !existing}<p class="quiet">
          Commands and programs call it <code>{name}</code>.
        </p>{/if}
      {#if captured?.revision}<p>
          <b>
            This replaces revision {captured.revision} of {name}{replacedAuthor &&
              `, which ${replacedAuthor} has saved`}.
          </b> Its rows keep their order.
        </p>
      {:else}<p class="quiet">
          A restore switches outputs off, then writes the other values, and then switches outputs
          on.
        </p>{/if}
      <div class="toolbar">
        <Check
          text="Take the values from the history"
          checked={isPast}
          onchange={(isOn) => (isPast = isOn)}
        />
        {#if isPast}<TimeField
            label="Time of the values"
            value={atMs}
            onchange={(ms) => (atMs = ms)}
          />{/if}
        <span class="push quiet" role="status">
          {isLoading ? 'Reading …' : countRows(rows.length)}
        </span>
        <button class="ghost" onclick={() => (attempt += 1)}>Read again</button>
      </div>
      {#if error}<p class="error-text" role="alert">{error}</p>{/if}
      {#if captured?.preset?.rows.length}
        <div class="rows">
          <InfoTable
            label="Values to save"
            heads={['Tag', 'Value']}
            rows={captured.preset.rows}
            idOf={({ tag }) => tag}
          >
            {#snippet cells({ tag, value, unit })}
              <RowHead
                {page}
                {tag}
                checked={!unticked[tag]}
                onchange={(isTicked) => (unticked[tag] = !isTicked)}
              />
              <td data-head="Value">
                <b>{quantity(value, unit, page.config.tagOf(tag)?.labels)}</b>
              </td>
            {/snippet}
          </InfoTable>
        </div>
      {/if}
      {#if differing.length > 0}
        <ul aria-label="Differences from the setpoints">
          {#each differing as { tag } (tag)}<li>
              <b>{tag}:</b>
              {captured?.differences[tag]}.
            </li>{/each}
        </ul>
      {/if}
      {#if captured?.omitted.length}
        <ul class="quiet" aria-label="Omitted tags">
          {#each captured.omitted as { tag, reason } (tag)}<li>
              {tag} is omitted: {reason}.
            </li>{/each}
        </ul>
      {/if}
    </div>
  </Review>
</div>

<style>
  .keys {
    display: contents;
  }
  .form {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 8px;
    overflow-wrap: anywhere;
  }
  /* A long list scrolls, so that the button that saves it stays in view. */
  .rows {
    position: relative;
    max-height: max(240px, 100vh - 420px);
    overflow-y: auto;
  }
  .fields {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(180px, 1fr));
    gap: 8px;
  }
</style>
