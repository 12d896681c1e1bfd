<!-- Asks for a screen and a type of card, and saves the screen with the new card at its end. -->
<script lang="ts">
  import { create } from '@bufbuild/protobuf';
  import { describeError } from '../../api/client';
  import { uuidV7 } from '../../command/uuid';
  import { humanize } from '../../format/alarm';
  import {
    type Card,
    SaveScreenRequestSchema,
    ScreenSchema,
  } from '../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { screenTitle } from '../../state/screens.svelte';
  import Link from '../parts/Link.svelte';
  import Tabs from '../parts/Tabs.svelte';
  import { cardFor, freeName, headingOf, typesFor } from './cards';
  import Modal from './Modal.svelte';
  import { Saver } from './saver.svelte';

  let {
    page,
    tag,
    card,
    onclose,
  }: { page: AppState; tag: string; card: Card | undefined; onclose: () => void } = $props();

  /** The storage key of the screen that was chosen last. */
  const LAST_KEY = 'screen';

  const { screens } = $derived(page);
  const config = $derived(page.config.tagOf(tag));
  const types = $derived(typesFor(config));
  let type = $state<string>();
  const added = $derived(card ?? cardFor(type ?? types[0] ?? '', tag, config));

  const suggestion = () =>
    [page.address.route.screen, screens.storage.load(LAST_KEY), screens.all[0]?.name].find(
      (each) => each && screens.summaryOf(each),
    );
  /** The chosen screen; empty for a new one. */
  let name = $state(suggestion() ?? '');
  let title = $state('');
  let savedName = $state('');
  // svelte-ignore state_referenced_locally (`page` never changes)
  const saver = new Saver((request) => screens.save(request), page.timer);
  /**
   * After an unconfirmed save, the only choice is to repeat it. Another request could add the card
   * twice.
   */
  const isFixed = $derived(
    saver.isPending || (saver.error !== undefined && saver.unconfirmed !== undefined),
  );

  async function newRequest() {
    const { screen, revision } = name
      ? await screens.load(name)
      : { screen: create(ScreenSchema, { title: title.trim() }), revision: 0n };
    return create(SaveScreenRequestSchema, {
      name: name || freeName(title, (each) => screens.summaryOf(each) !== undefined),
      screen: { ...screen, cards: [...screen.cards, added] },
      expectedRevision: revision,
      id: uuidV7(page.site.live()),
      actor: page.operator.actor,
    });
  }

  async function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    saver.isPending = true;
    try {
      const request = saver.unconfirmed ?? (await newRequest());
      if (!(await saver.run(request))) return;
      savedName = request.name;
      screens.storage.save(LAST_KEY, savedName);
    } catch (error) {
      [saver.isPending, saver.error] = [false, describeError(error)];
    }
  }
</script>

<Modal title="Add to screen" {onclose}>
  {#if savedName}
    <p role="status">Added to “{screens.loaded.get(savedName)?.screen.title || savedName}”.</p>
    <div class="toolbar">
      {#if page.address.route.screen !== savedName}
        <Link {page} to={{ page: 'screens', screen: savedName }} class="button primary">
          Open the screen
        </Link>
      {/if}
      <button onclick={onclose} {@attach (button) => button.focus()}>Done</button>
    </div>
  {:else}
    <form {onsubmit}>
      <fieldset disabled={isFixed}>
        <b>{headingOf(added, page.config.site).title}</b>
        {#if !card && types.length > 1}
          <Tabs
            label="Type of card"
            options={types.map((each) => ({ name: each, text: humanize(each) }))}
            chosen={added.type}
            onchoose={(each) => (type = each)}
          />
        {/if}
        <label class="form-field">
          Screen
          <select bind:value={name} data-focus={name ? '' : undefined}>
            {#each screens.all as summary (summary.name)}<option value={summary.name}>
                {screenTitle(summary)}
              </option>{/each}
            <option value="">New screen …</option>
          </select>
        </label>
        {#if !name}<label class="form-field">
            Title of the new screen <input bind:value={title} required data-focus />
          </label>{/if}
      </fieldset>
      {#if saver.error}<p class="error-text" role="alert">
          {saver.error.code}
          {saver.error.message}
          {saver.error.remedy}
        </p>{/if}
      <div class="toolbar">
        <button class="primary" disabled={saver.isPending}>
          {saver.isPending ? 'Adding …' : saver.error ? 'Try again' : 'Add'}
        </button>
        <button type="button" onclick={onclose}>Cancel</button>
      </div>
    </form>
  {/if}
</Modal>

<style>
  form,
  fieldset {
    display: grid;
    gap: 12px;
    min-width: 0;
    margin: 0;
    padding: 0;
    border: 0;
  }
</style>
