<!-- The changes that another user has made to a queued run while its form is open. -->
<script lang="ts">
  import type { RunDifference } from './run-conflict';

  interface Props {
    user: string;
    differences: readonly RunDifference[];
    onaccept: () => void;
  }
  let { user, differences, onaccept }: Props = $props();
</script>

<div class="card" role="alert" data-testid="conflict">
  <p><b>{user || 'Another user'} has changed this run in the meantime.</b></p>
  <ul>
    {#each differences as { name, text } (name)}<li>{text}</li>{/each}
  </ul>
  <p class="quiet">Take these values into your form before you save. Your other input stays.</p>
  <div><button onclick={onaccept}>Take these values</button></div>
</div>

<style>
  .card {
    display: grid;
    gap: 6px;
    margin-bottom: 8px;
    border-left: 4px solid var(--p2);
    overflow-wrap: anywhere;
  }
</style>
