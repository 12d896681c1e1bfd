<!--
  A button that needs a permission. If the user lacks it, the button is disabled and its tooltip
  names the required role. It ignores a click just after its target has changed.
-->
<script lang="ts">
  import { type Snippet, untrack } from 'svelte';
  import type { Call } from '../../access/permissions';
  import type { AppState } from '../../state/page.svelte';

  interface Props {
    page: AppState;
    call: Call;
    /** The paths of the tags, devices or alarms that it acts on. */
    on?: string | readonly string[] | undefined;
    /** What it acts on, if the button can stay in its place while that changes. */
    target?: string;
    /** Set if it appears by itself, where another control may have been. */
    appears?: boolean;
    disabled?: boolean;
    primary?: boolean;
    title?: string;
    onclick: () => unknown;
    children: Snippet;
  }
  let { page, call, on, target, appears, disabled, primary, title, onclick, children }: Props =
    $props();

  /** A user cannot abort a click within this time, in ms. */
  const REACTION_MS = 500;

  const denial = $derived(page.access.denial(call, on));

  const current = $derived(target);
  /** The target that the user has had time to see. */
  let seen = $state(untrack(() => (appears ? undefined : target)));
  $effect(() => {
    const next = current;
    return next === untrack(() => seen)
      ? undefined
      : page.timer.after(REACTION_MS, () => (seen = next));
  });
</script>

<button
  class={{ primary }}
  style:pointer-events={seen === current ? undefined : 'none'}
  disabled={disabled || !!denial}
  title={denial ?? title}
  onclick={() => seen === current && onclick()}
>
  {@render children()}
</button>
