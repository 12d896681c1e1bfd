<!-- A button that opens the dialog for a new note. It is shown wherever operations are offered, including on a phone. -->
<script lang="ts">
  import { ANYWHERE } from '../../access/permissions';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Icon from '../parts/Icon.svelte';
  import NoteDialog from './NoteDialog.svelte';

  let { page, about = [], primary = false }: { page: AppState; about?: readonly string[]; primary?: boolean } = $props();

  let isOpen = $state(false);
  const hasDraft = $derived(!isOpen && page.notes.loadDraft(0n) !== undefined);
</script>

{#if page.isOperable}
  <GuardedButton {page} call="AddNote" on={about.length > 0 ? about : ANYWHERE} {primary} onclick={() => (isOpen = true)}>
    <Icon name={hasDraft ? 'edit' : 'plus'} />{hasDraft ? 'Continue draft' : 'Add note'}
  </GuardedButton>
  {#if isOpen}<NoteDialog {page} {about} onclose={() => (isOpen = false)} />{/if}
{/if}
