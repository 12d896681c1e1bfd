<!-- The current value of a compared row. Only the live tag tells whether a ramp has left it there. -->
<script lang="ts">
  import type { ComparedRow } from '../../gen/labkeeper/v1/preset_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import { currentQuantity, hasManyDigits, tagOf } from './rows';

  let { page, row }: { page: AppState; row: ComparedRow } = $props();

  const tag = $derived(tagOf(row));
  const needsReading = $derived(hasManyDigits(row.current));
  $effect(() => (needsReading ? page.tags.subscribe([tag]) : undefined));

  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => tag);
</script>

{currentQuantity(row, page.config.tagOf(tag)?.labels, needsReading ? live.reading : undefined)}
