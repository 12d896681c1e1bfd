<!-- A link within the UI. It has a real URL, but navigates without a reload. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { HTMLAnchorAttributes } from 'svelte/elements';
  import type { AppState } from '../../state/page.svelte';
  import type { Route } from '../route';

  interface Props extends Pick<HTMLAnchorAttributes, 'class' | 'title' | 'tabindex' | 'aria-current'> {
    page: AppState;
    to: Partial<Route>;
    children: Snippet;
  }
  let { page, to, children, class: kind, title, tabindex, 'aria-current': current }: Props = $props();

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
  <a href={page.address.to(to)} {onclick} class={kind} {title} {tabindex} aria-current={current}>{@render children()}</a>{/if}
