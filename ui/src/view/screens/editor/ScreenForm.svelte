<!-- The settings of the whole screen: the start page, its earlier revisions and its deletion. -->
<script lang="ts">
  import { ANYWHERE } from '../../../access/permissions';
  import type { AppState } from '../../../state/page.svelte';
  import Check from '../../parts/Check.svelte';
  import GuardedButton from '../../parts/GuardedButton.svelte';
  import Icon from '../../parts/Icon.svelte';
  import Panel from '../../parts/Panel.svelte';
  import Review from '../../parts/Review.svelte';
  import Modal from '../Modal.svelte';
  import type { Draft } from './draft.svelte';
  import Revisions from './Revisions.svelte';

  let {
    page,
    draft,
    name,
    ondeleted,
  }: { page: AppState; draft: Draft; name: string; ondeleted: () => void } = $props();

  let dialog = $state<'revisions' | 'delete'>();
  const close = () => (dialog = undefined);
  const stored = $derived(page.screens.loaded.get(name));

  async function remove(id: string, reason: string) {
    if (!stored) return;
    await page.screens.delete(name, stored, { id, reason, actor: page.operator.actor });
    ondeleted();
  }
</script>

<Panel title="Screen">
  <p class="quiet">
    Click a card to change it, and drag it to move it. Nothing can be operated while you edit.
  </p>
  <Check
    text="Use as the start page"
    checked={draft.content.start}
    onchange={(start) => draft.change({ start })}
  />
  {#if stored}
    <div class="toolbar">
      <button onclick={() => (dialog = 'revisions')}><Icon name="history" /> Revisions</button>
      <GuardedButton {page} call="DeleteDocument" on={ANYWHERE} onclick={() => (dialog = 'delete')}>
        <Icon name="trash" /> Delete screen
      </GuardedButton>
    </div>
  {/if}
</Panel>
{#if dialog === 'revisions'}
  <Modal title="Revisions" onclose={close}>
    <Revisions {page} {name} onload={(screen) => (draft.load(screen), close())} />
  </Modal>
{:else if dialog === 'delete'}
  <Modal title={stored?.screen.title || name} onclose={close}>
    <Review
      {page}
      call="DeleteDocument"
      on={ANYWHERE}
      title="Delete the screen"
      send={remove}
      onclose={close}
    >
      It is deleted for all users.
    </Review>
  </Modal>
{/if}
