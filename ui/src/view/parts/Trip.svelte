<!-- A trip: what was switched off, why, what the inputs read now, and Reset. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { AppState } from '../../state/page.svelte';
  import { LiveTrip } from './live-trip.svelte';
  import ResetInterlock from './ResetInterlock.svelte';

  interface Props {
    page: AppState;
    interlock: string;
    /** Shown while the state of the interlock is not known. */
    otherwise?: Snippet;
  }
  let { page, interlock, otherwise }: Props = $props();

  // svelte-ignore state_referenced_locally (`page` never changes)
  const trip = new LiveTrip(page, () => interlock);
</script>

{#if trip.text}
  <div class="toolbar" data-testid="trip">
    <p><b>{trip.text.title}</b> {trip.text.detail}</p>
    <ResetInterlock {page} status={trip.status} />
  </div>
{:else}{@render otherwise?.()}{/if}

<style>
  div {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
  }
  p {
    flex: 1 1 12em;
    overflow-wrap: anywhere;
  }
</style>
