<!-- Input fields for an operation's reason, and for the operator's name if it is unknown. -->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';

  interface Props {
    page: AppState;
    /** Undefined if the site records no reason for this operation. */
    reason: string | undefined;
    onreason: (reason: string) => void;
  }
  let { page, reason, onreason }: Props = $props();

  const idPrefix = $props.id();
  let name = $state('');

  /** Saves the typed name for later operations. */
  export function saveName(): void {
    if (name.trim()) page.operator.setName(name);
  }
</script>

{#if reason !== undefined}
  <label for="{idPrefix}-reason">Reason</label>
  <input
    id="{idPrefix}-reason"
    value={reason}
    placeholder="optional"
    oninput={(event) => onreason(event.currentTarget.value)}
  />
{/if}
{#if !page.operator.name}
  <label for="{idPrefix}-name">Your name</label>
  <input id="{idPrefix}-name" bind:value={name} placeholder="asked once" />
{/if}
