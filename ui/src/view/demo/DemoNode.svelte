<!-- One node of the demo, with the equipment that it controls. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { isControlled } from '../../data/controlled';
  import type { AppState } from '../../state/page.svelte';

  interface Props {
    page: AppState;
    name: string;
    isOff: boolean;
    children: Snippet;
  }
  let { page, name, isOff, children }: Props = $props();

  const equipment = $derived.by(() => {
    const { cluster } = page.site;
    if (isOff) return 'No power';

    const own = cluster?.segments.filter(
      (each) => each.owner === name && isControlled(each, cluster),
    );
    const places = own?.map(
      (each) => page.config.site?.segments[each.name]?.description || each.name,
    );
    return places?.join(', ') || 'Standby';
  });
</script>

<li class={{ off: isOff }} aria-label={name}>
  <span><b>{name}</b><br /><span class="equipment" title={equipment}>{equipment}</span></span>
  {@render children()}
</li>

<style>
  li {
    display: flex;
    justify-content: space-between;
    align-items: center;
    gap: 8px;
    padding: 4px 10px;
    border: 1px solid var(--line);
    border-radius: var(--radius-small);
    background: var(--bg);
  }
  li > span {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  .off {
    border: 1px dashed var(--p1);
  }
  .off .equipment {
    color: var(--p1);
  }
</style>
