<!-- A link within the UI. It has a real URL, but navigates without a reload. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { HTMLAnchorAttributes } from 'svelte/elements';
  import type { AppState } from '../../state/page.svelte';
  import type { Route } from '../route';

  interface Props extends Pick<
    HTMLAnchorAttributes,
    'class' | 'title' | 'tabindex' | 'aria-current' | 'aria-keyshortcuts'
  > {
    page: AppState;
    to: Partial<Route>;
    children: Snippet;
  }
  let { page, to, children, ...attributes }: Props = $props();

  function onclick(event: MouseEvent) {
    // Let the browser open a new tab or window.
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    page.address.go(to);
  }
</script>

<!-- The remote view has no replay and no device page. -->
{#if page.access.isRemote && (to.past || to.page === 'devices')}
  {#if to.past}{@render children()}{/if}{:else}
  <a href={page.address.to(to)} {onclick} {...attributes}>{@render children()}</a>{/if}
