<!-- The configured alarms of a tag, with links to their forms. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { priorityOf } from '../../format/alarm';
  import type { AppState } from '../../state/page.svelte';
  import PriorityMark from '../parts/PriorityMark.svelte';
  import { describeCondition } from './condition';
  import EditLink from './EditLink.svelte';

  /** `children` are further buttons for the tag. */
  let { page, tag, children }: { page: AppState; tag: string; children?: Snippet } = $props();

  const config = $derived(page.config.tagOf(tag));
</script>

{#if !page.access.isRemote}
  <div class="alarms" role="group" aria-label="Configured alarms">
    {#each config?.alarms ?? [] as alarm (alarm.name)}
      {const priority = $derived(priorityOf(alarm.priority))}
      <p>
        {#if priority}<PriorityMark {priority} quiet />{/if}
        <span>Alarm: {describeCondition(alarm, config?.unit)}</span>
        <EditLink {page} form="alarm" subject="{tag}/{alarm.name}" class="button">Change</EditLink>
      </p>
    {/each}
    <div class="toolbar">
      <EditLink {page} form="alarm" subject={tag} class="button">Add alarm</EditLink>
      <EditLink {page} form="tag" subject={tag} class="button">Edit tag</EditLink>
      {@render children?.()}
    </div>
  </div>
{/if}

<style>
  .alarms {
    display: grid;
    gap: 6px;
  }
  p {
    display: flex;
    align-items: center;
    gap: 8px;
  }
  span {
    flex: 1;
    min-width: 0;
    overflow-wrap: anywhere;
  }
</style>
