<!--
  The grid of a screen. Each child sets `--width`, its number of columns. A narrow grid has two
  columns, and a phone has one.
-->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Attachment } from 'svelte/attachments';

  let { attach, children }: { attach?: Attachment<HTMLElement>; children: Snippet } = $props();
</script>

<div class="fit"><div class="grid" {@attach attach}>{@render children()}</div></div>

<style>
  .fit {
    container: grid / inline-size;
  }
  .grid {
    display: grid;
    grid-template-columns: repeat(4, minmax(0, 1fr));
    gap: var(--gap);
  }
  .grid > :global(*) {
    grid-column: span var(--width);
    display: grid;
    grid-template-columns: minmax(0, 1fr);
  }
  @container grid (max-width: 719px) {
    .grid > :global(*) {
      grid-column: span min(4, 2 * var(--width));
    }
  }
  @container grid (max-width: 479px) {
    .grid > :global(*) {
      grid-column: 1 / -1;
    }
  }
</style>
