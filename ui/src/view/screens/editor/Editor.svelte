<!--
  The editor of a screen: its title, the types of card that can be added, the cards, and the
  settings of the selected card.
-->
<script lang="ts">
  import { tick } from 'svelte';
  import { ANYWHERE } from '../../../access/permissions';
  import { humanize } from '../../../format/alarm';
  import type { Card } from '../../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../../state/page.svelte';
  import { actionOf, EDITOR, isTyping } from '../../keys';
  import Empty from '../../parts/Empty.svelte';
  import GuardedButton from '../../parts/GuardedButton.svelte';
  import Icon from '../../parts/Icon.svelte';
  import { CARD_TYPES, cardsOfDevice, missingIn, newCard, titleOfDevice } from '../cards';
  import CardForm from './CardForm.svelte';
  import Cards from './Cards.svelte';
  import { Draft } from './draft.svelte';
  import SaveProblems from './SaveProblems.svelte';
  import ScreenForm from './ScreenForm.svelte';

  /** `name` is empty for a new screen. */
  let { page, name }: { page: AppState; name: string } = $props();

  // svelte-ignore state_referenced_locally (the editor is re-created for another screen)
  const draft = new Draft(page, name, page.screens.loaded.get(name));
  const { title, slots } = $derived(draft.content);
  const { isPending } = $derived(draft.saver);
  const { site } = $derived(page.config);

  let selectedId = $state<number>();
  const selected = $derived(slots.find(({ id }) => id === selectedId));
  /** Whether the user has tried to save a card that is incomplete. */
  let wasIncomplete = $state(false);
  let isDiscarding = $state(false);
  let root = $state<HTMLElement>();

  /**
   * Selects a card, and moves the focus to its settings. If the card is incomplete, the focus goes
   * to the field that it needs.
   */
  async function select(id: number) {
    selectedId = id;
    await tick();
    root?.querySelector('.selected')?.scrollIntoView({ block: 'nearest' });
    const isIncomplete = selected && missingIn(selected.card);
    root
      ?.querySelector<HTMLElement>(
        isIncomplete ? 'aside :is([role=combobox], [data-focus])' : 'aside',
      )
      ?.focus();
  }

  const add = (card: Card, at?: number) => select(draft.add([card], at));

  function addDevice(device: string) {
    if (!site) return;
    draft.add(cardsOfDevice(device, site));
    if (!title) draft.change({ title: titleOfDevice(device, site) });
  }

  const leave = (screen: string) =>
    page.address.go({ page: 'screens', ...(screen && { screen }), tab: '' });

  /** Runs one of the draft's ways to save, unless a field is invalid or a card is incomplete. */
  async function save(send = () => draft.save()) {
    await tick();
    const invalid = root?.querySelector<HTMLElement>('[aria-invalid=true]');
    if (invalid) {
      invalid.closest('details')?.setAttribute('open', '');
      return invalid.focus();
    }
    const incomplete = slots.find(({ card }) => missingIn(card));
    wasIncomplete = incomplete !== undefined;
    if (incomplete) await select(incomplete.id);
    // The user may have gone to another page while the save was pending.
    else if (!isPending && (await send()) && root?.isConnected) leave(draft.name);
  }

  function discard() {
    draft.discard();
    leave(name);
  }

  function onkeydown(event: KeyboardEvent) {
    const action = event.defaultPrevented || isPending ? undefined : actionOf(event, EDITOR);
    if (action === 'save') void save();
    // A text field has its own undo.
    else if (!action || (isTyping(event) && (event.target as HTMLInputElement).value !== ''))
      return;
    else draft[action]();
    event.preventDefault();
  }
</script>

<svelte:window {onkeydown} />

<div class="editor" bind:this={root}>
  <div class="top card">
    <div class="toolbar">
      <h2 class="sr-only">Edit the screen</h2>
      <input
        class="page-title"
        aria-label="Title of the screen"
        placeholder="Title of the screen"
        value={title}
        disabled={isPending}
        oninput={(event) => draft.change({ title: event.currentTarget.value }, 'title')}
        {@attach (input) => void (name || input.focus())}
      />
      <button
        class="ghost push"
        disabled={!draft.canUndo || isPending}
        onclick={() => draft.undo()}
      >
        <Icon name="undo" /> Undo
      </button>
      <button class="ghost" disabled={!draft.canRedo || isPending} onclick={() => draft.redo()}>
        <Icon name="redo" /> Redo
      </button>
      <button
        disabled={isPending}
        onclick={() => (draft.isChanged ? (isDiscarding = true) : discard())}
      >
        Cancel
      </button>
      <GuardedButton
        {page}
        call="SaveScreen"
        on={ANYWHERE}
        primary
        disabled={isPending}
        onclick={() => save()}
      >
        {isPending ? 'Saving …' : 'Save'}
      </GuardedButton>
    </div>
    {#if isDiscarding}
      <div class="toolbar" role="alert">
        Discard your unsaved changes?
        <button onclick={discard}>Discard</button>
        <button onclick={() => (isDiscarding = false)} {@attach (button) => button.focus()}>
          Keep editing
        </button>
      </div>
    {/if}
    <SaveProblems {page} {draft} {save} {discard} />
    <div class="toolbar types" role="group" aria-label="Add a card" inert={isPending}>
      <span class="caption">Add</span>
      {#each CARD_TYPES as { type, label, icon, hint } (type)}
        <button title={hint} onclick={() => add(newCard(type))}>
          <Icon name={icon} />
          {label ?? humanize(type)}
        </button>
      {/each}
    </div>
  </div>
  <div inert={isPending}>
    {#if slots.length === 0}
      <Empty icon="screen" title="Add the first card">
        <p>
          Choose a type of card above. A Trend is a plot over time. A Drawing is a diagram of the
          apparatus, with several valves and pumps.
        </p>
        <p>You can also start with the readings and controls of a device.</p>
        <select
          aria-label="Start from a device"
          onchange={(event) => addDevice(event.currentTarget.value)}
        >
          <option value="">Start from a device …</option>
          {#each Object.keys(site?.devices ?? {}).sort() as device (device)}<option value={device}>
              {device}
            </option>{/each}
        </select>
      </Empty>
    {:else}
      <Cards {page} {draft} {selectedId} onselect={select} />
    {/if}
  </div>
  <aside aria-label="Settings" tabindex="-1" inert={isPending}>
    {#if selected}
      {const { id, card } = $derived(selected)}
      {#key id}
        <CardForm
          {page}
          {card}
          problem={wasIncomplete && missingIn(card)
            ? `This card needs ${missingIn(card)}. Complete it or remove it, and save again.`
            : ''}
          onchange={(change, field) => draft.update(id, change, field)}
          oncopy={() => add(card, slots.indexOf(selected) + 1)}
          onclose={() => (selectedId = undefined)}
        />
      {/key}
    {/if}
    <ScreenForm {page} {draft} {name} ondeleted={() => (draft.discard(), leave(''))} />
  </aside>
</div>

<style>
  .editor {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    align-items: start;
    gap: var(--gap);
  }
  .top {
    grid-column: 1 / -1;
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 8px;
    padding: 10px 12px;
  }
  .page-title {
    flex: 1 1 200px;
    max-width: 520px;
  }
  .types {
    gap: 6px;
  }
  aside {
    outline: 0;
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--gap);
  }
  @media (min-width: 900px) {
    /* The toolbar stays in place, and the cards and the settings scroll separately. */
    .editor {
      flex: 1;
      min-height: 0;
      grid-template: auto minmax(0, 1fr) / minmax(0, 1fr) 300px;
    }
    .editor > :not(.top) {
      height: 100%;
      overflow-y: auto;
      grid-auto-rows: max-content;
    }
  }
</style>
