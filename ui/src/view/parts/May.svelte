<!-- A button for what needs a right. Without that it is greyed out, and says which. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Call } from '../../access/rights';
  import type { Page } from '../../state/page.svelte';

  interface Props {
    page: Page;
    call: Call;
    /** The paths of the tags, devices or alarms that it is done to. */
    on?: string | readonly string[] | undefined;
    disabled?: boolean;
    primary?: boolean;
    title?: string;
    onclick: () => unknown;
    children: Snippet;
  }
  let { page, call, on, disabled, primary, title, onclick, children }: Props = $props();

  const lack = $derived(page.access.lacks(call, on));
</script>

<button class:primary disabled={disabled || !!lack} title={lack ?? title} {onclick}>{@render children()}</button>
