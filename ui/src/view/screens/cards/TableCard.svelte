<!-- The readings of some tags, in the order of the card's selectors. -->
<script lang="ts">
  import type { AppState } from '../../../state/page.svelte';
  import { tagsMatching } from '../selectors';
  import TableRow from './TableRow.svelte';

  let { page, selectors }: { page: AppState; selectors: readonly string[] } = $props();

  /** Maximum number of rows, which is about two screens. The tags page lists any number. */
  const ROWS_MAX = 50;
  /**
   * A longer table subscribes to its globs, or to whole devices. A page with more than 64 selectors
   * receives every tag of the site.
   */
  const NAMED_MAX = 8;

  // This is a separate derived value so that the tags are not searched again when another field of
  // the card changes.
  const stableSelectors = $derived(selectors);
  const tags = $derived([
    ...new Set(stableSelectors.flatMap((selector) => tagsMatching(selector, page.config.site))),
  ]);
  const rows = $derived(tags.slice(0, ROWS_MAX));
  const devices = $derived([...new Set(rows.map((tag) => tag.replace(/[^/]+$/, '*')))]);
  /** A node matches a glob of the form segment/device/tag in the same way as this page. */
  const hasFewGlobs = $derived(
    stableSelectors.length <= NAMED_MAX &&
      stableSelectors.every(
        (each) => /^[\w*?-]+(\/[\w*?-]+){2}$/.test(each) && !each.includes('**'),
      ),
  );
  const groups = $derived(hasFewGlobs && tags.length <= ROWS_MAX ? stableSelectors : devices);
  $effect(() => page.tags.subscribe(rows.length > NAMED_MAX ? groups : rows));
</script>

<ul>
  {#each rows as tag (tag)}<TableRow {page} {tag} hasSource={devices.length > 1} />{/each}
</ul>
{#if tags.length > ROWS_MAX}<p class="quiet">
    {tags.length - ROWS_MAX} more tags match. A table shows at most {ROWS_MAX}.
  </p>{/if}
