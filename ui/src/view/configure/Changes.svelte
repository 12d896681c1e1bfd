<!-- A change of the configuration, in words and with its values. -->
<script lang="ts">
  import type { ChangedItem } from '../../gen/labkeeper/v1/site_edit_pb.js';
  import { reviewedItems } from './changed-values';

  interface Props {
    lines: readonly string[];
    /** The tables of the lines. A stored version has none. */
    items?: readonly ChangedItem[];
    /** The number of all lines, if `lines` has only the first ones. */
    count?: number;
  }
  let { lines, items = [], count = lines.length }: Props = $props();

  /** The most lines that are rendered. Nobody reads more. */
  const LINES_MAX = 200;
  const shownLines = $derived(lines.slice(0, LINES_MAX));
  const shown = $derived(reviewedItems(shownLines, items));
</script>

<ul aria-label="Changes">
  {#each shown as { verb, subject, values }, i (i)}
    <li>
      <span class="quiet">{verb}</span>
      <div>
        {subject}
        <div class="values">
          {#each values as { label, text }, i (i)}
            <span><span class="quiet">{label}{text && ':'}</span> <b>{text}</b></span>{' '}
          {/each}
        </div>
      </div>
    </li>
  {/each}
  {#if count > shownLines.length}
    <li class="quiet"><span></span>and {count - shownLines.length} more</li>
  {/if}
</ul>

<style>
  ul {
    display: grid;
    gap: 4px;
  }
  li {
    display: grid;
    grid-template-columns: 4.2em minmax(0, 1fr);
    overflow-wrap: anywhere;
  }
  .values {
    display: flex;
    flex-wrap: wrap;
    gap: 0 16px;
  }
</style>
