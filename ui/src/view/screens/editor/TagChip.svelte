<!-- A chosen tag or selector in a card's settings, with the button that removes it. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { titleOf } from '../../../format/alarm';
  import type { AppState } from '../../../state/page.svelte';
  import Icon from '../../parts/Icon.svelte';
  import Path from '../../parts/Path.svelte';

  let {
    page,
    tag,
    onremove,
    children,
  }: { page: AppState; tag: string; onremove: () => void; children?: Snippet } = $props();
</script>

<div class="chosen">
  <p>
    {#if page.config.tagOf(tag)}<b>{titleOf(tag, page.config.site)}</b>{/if}
    <span class="small"><Path path={tag} /></span>
  </p>
  <button class="ghost icon" aria-label="Remove {tag}" onclick={onremove}>
    <Icon name="close" />
  </button>
  {@render children?.()}
</div>

<style>
  .chosen {
    display: grid;
    grid-template-columns: minmax(0, 1fr) auto;
    align-items: center;
    padding: 4px 4px 4px 10px;
    border-radius: var(--radius-small);
    background: var(--bg);
  }
  b {
    display: block;
    overflow-wrap: anywhere;
  }
</style>
