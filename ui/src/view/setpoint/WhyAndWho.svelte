<!-- The reason of a command, and the operator's name if nobody has given it yet. -->
<script lang="ts">
  import type { Page } from '../../state/page.svelte';

  interface Props {
    page: Page;
    /** Undefined where the site keeps none. */
    reason: string | undefined;
    onreason: (reason: string) => void;
  }
  let { page, reason, onreason }: Props = $props();

  const own = $props.id();
  let name = $state('');

  /** Keeps the name that was typed, from here on. */
  export function keepName(): void {
    if (name.trim()) page.operator.setName(name);
  }
</script>

{#if reason !== undefined}
  <label for="{own}-reason">Reason</label>
  <input id="{own}-reason" value={reason} placeholder="optional" oninput={(event) => onreason(event.currentTarget.value)} />
{/if}
{#if !page.operator.name}
  <label for="{own}-name">Your name</label>
  <input id="{own}-name" bind:value={name} placeholder="asked once" />
{/if}
