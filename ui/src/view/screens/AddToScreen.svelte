<!-- A button that adds a tag or a finished card to a screen. -->
<script lang="ts">
  import { ANYWHERE } from '../../access/permissions';
  import type { Card } from '../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Icon from '../parts/Icon.svelte';
  import AddDialog from './AddDialog.svelte';

  let {
    page,
    tag = '',
    card,
  }: { page: AppState; tag?: string | undefined; card?: Card | undefined } = $props();

  let isOpen = $state(false);
</script>

{#if page.isOperable && page.screens.isSupported}
  <GuardedButton
    {page}
    call="SaveScreen"
    on={ANYWHERE}
    disabled={!tag && !card}
    onclick={() => (isOpen = true)}
  >
    <Icon name="screen" /><span class="no-phone">Add to screen</span>
  </GuardedButton>
  {#if isOpen}<AddDialog {page} {tag} {card} onclose={() => (isOpen = false)} />{/if}
{/if}
