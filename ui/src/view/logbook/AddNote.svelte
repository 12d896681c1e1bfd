<!--
  A button that opens the dialog for a new note. It is shown wherever operations are offered,
  including on a phone.
-->
<script lang="ts">
  import { ANYWHERE } from '../../access/permissions';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Icon from '../parts/Icon.svelte';
  import NoteDialog from './NoteDialog.svelte';

  interface Props {
    page: AppState;
    about?: readonly string[];
    /** As in `NoteDialog`. */
    atMs?: number | undefined;
    trend?: string;
    label?: string;
    primary?: boolean;
  }
  let { page, about = [], atMs, trend, label = 'Add note', primary = false }: Props = $props();

  let isOpen = $state(false);
  const hasDraft = $derived(!isOpen && page.notes.loadDraft(0n) !== undefined);
</script>

{#if page.isOperable}
  <GuardedButton
    {page}
    call="AddNote"
    on={about.length > 0 ? about : ANYWHERE}
    {primary}
    onclick={() => (isOpen = true)}
  >
    <Icon name={hasDraft ? 'edit' : 'plus'} />{hasDraft ? 'Continue draft' : label}
  </GuardedButton>
  {#if isOpen}<NoteDialog {page} {about} {atMs} {trend} onclose={() => (isOpen = false)} />{/if}
{/if}
