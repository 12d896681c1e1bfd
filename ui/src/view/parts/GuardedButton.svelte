<!--
  A button that needs a permission. If the user lacks it, the button is disabled and its tooltip
  names the required role.
-->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Call } from '../../access/permissions';
  import type { AppState } from '../../state/page.svelte';

  interface Props {
    page: AppState;
    call: Call;
    /** The paths of the tags, devices or alarms that it acts on. */
    on?: string | readonly string[] | undefined;
    disabled?: boolean;
    primary?: boolean;
    title?: string;
    onclick: () => unknown;
    children: Snippet;
  }
  let { page, call, on, disabled, primary, title, onclick, children }: Props = $props();

  const denial = $derived(page.access.denial(call, on));
</script>

<button class:primary disabled={disabled || !!denial} title={denial ?? title} {onclick}
  >{@render children()}</button
>
