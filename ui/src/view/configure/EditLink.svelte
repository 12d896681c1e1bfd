<!-- A link from another page to a form. It is left out if the site or the user cannot edit. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { AppState } from '../../state/page.svelte';
  import Link from '../parts/Link.svelte';

  interface Props {
    page: AppState;
    form: 'alarm' | 'tag' | 'computed' | 'device' | 'route' | 'mail';
    /** The item to edit, or the one to add to. */
    subject?: string;
    class?: string;
    children: Snippet;
  }
  let { page, form, subject = '', class: kind = '', children }: Props = $props();

  const canEdit = $derived(
    page.isOperable &&
      page.config.site?.noBrowserEditing === false &&
      !page.access.denial('EditSite'),
  );
</script>

{#if canEdit}<Link {page} to={{ page: 'configure', tab: form, subject, filter: '' }} class={kind}>
    {@render children()}
  </Link>{/if}
