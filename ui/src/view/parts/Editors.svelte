<!--
  Renders its content once the editors are loaded. If their node has died before, it offers the same
  page on another node.
-->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { AppState } from '../../state/page.svelte';
  import { editorLoader, type Editors } from './editor-loader.svelte';
  import Empty from './Empty.svelte';

  let { page, children }: { page: AppState; children: Snippet<[Editors]> } = $props();

  $effect(() => void editorLoader.load());
</script>

{#if editorLoader.editors}
  {@render children(editorLoader.editors)}
{:else if editorLoader.hasFailed}
  <Empty icon="edit" title="The editor could not be loaded">
    <p>The node that served this page has stopped, or has been upgraded.</p>
    <button
      class="primary"
      disabled={!page.site.link.url}
      onclick={() => page.moveTo(page.site.link.url)}
    >
      Open on the leader
    </button>
  </Empty>
{:else}
  <p class="quiet">Loading …</p>
{/if}
