<!-- The marker of a tag's most urgent alarm, if it has one. -->
<script lang="ts">
  import { priorityOf } from '../../../format/alarm';
  import type { AppState } from '../../../state/page.svelte';
  import PriorityMark from '../../parts/PriorityMark.svelte';

  let { page, tag }: { page: AppState; tag: string } = $props();

  const alarm = $derived(page.alarms.byTag.get(tag));
  const priority = $derived(alarm && priorityOf(alarm.priority));
</script>

{#if priority}<PriorityMark {priority} unacknowledged={!alarm?.acknowledged} />{/if}
