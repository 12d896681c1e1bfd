<!-- A link to another place in the page: with an address of its own, and without a reload. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { HTMLAnchorAttributes } from 'svelte/elements';
  import type { Page } from '../../state/page.svelte';
  import type { Route } from '../route';

  // Each is named: to spread any attributes takes 2 kB of the bundle.
  interface Props extends Pick<HTMLAnchorAttributes, 'class' | 'title' | 'tabindex' | 'aria-current'> {
    page: Page;
    to: Partial<Route>;
    children: Snippet;
  }
  let { page, to, children, class: kind, title, tabindex, 'aria-current': current }: Props = $props();

  function onclick(event: MouseEvent) {
    // Another tab or window is the browser's to open.
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    page.address.go(to);
  }
</script>

<!-- The remote view has neither a past nor a page of devices. -->
{#if page.access.isRemote && (to.past || to.page === 'devices')}
  {#if to.past}{@render children()}{/if}{:else}
  <a href={page.address.to(to)} {onclick} class={kind} {title} {tabindex} aria-current={current}>{@render children()}</a>{/if}
