<!-- The lines of a plan, in words. -->
<script lang="ts">
  import { describeChange } from './edits';

  let { lines, count = lines.length }: { lines: readonly string[]; count?: number } = $props();

  /** The most lines that are rendered. Nobody reads more. */
  const LINES_MAX = 200;
  const shown = $derived(lines.slice(0, LINES_MAX).map(describeChange));
</script>

<ul aria-label="Changes">
  {#each shown as { verb, subject, detail }, i (i)}
    <li>
      <span class="quiet">{verb}</span>
      <span
        >{subject}
        {#if detail}<b>{detail}</b>{/if}</span
      >
    </li>
  {/each}
  {#if count > shown.length}<li class="quiet"><span></span>and {count - shown.length} more</li>{/if}
</ul>

<style>
  li {
    display: grid;
    grid-template-columns: 4.2em minmax(0, 1fr);
    overflow-wrap: anywhere;
  }
  b {
    display: inline-block;
  }
</style>
