<!--
  A drawing of an apparatus with live symbols. A click on a symbol opens its tag's panel, so the
  drawing itself writes nothing.
-->
<script lang="ts">
  import type { Card } from '../../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../../state/page.svelte';
  import Empty from '../../parts/Empty.svelte';
  import Link from '../../parts/Link.svelte';
  import Canvas from './Canvas.svelte';
  import Item from './Item.svelte';

  let { page, card, onopen }: { page: AppState; card: Card; onopen: (tag: string) => void } =
    $props();
</script>

{#if card.items.length === 0 && !card.image}
  <Empty icon="drawing" title="This drawing is empty">
    Edit this card to add valves, pumps and values.
  </Empty>
{:else}
  <Canvas {page} {card}>
    {#each card.items as item, index (index)}
      <Item {page} {item} columns={card.width || 1}>
        {#snippet control(name)}
          {#if item.symbol === 'link'}
            <Link {page} to={{ page: 'screens', screen: item.screen }} class="target">
              <span class="sr-only">{name}</span>
            </Link>
          {:else if item.operate || item.tag}
            {const tag = $derived(item.operate || item.tag)}
            <button
              type="button"
              class="target"
              aria-label={name}
              aria-current={page.address.route.subject === tag ? 'true' : undefined}
              title={tag}
              onclick={() => onopen(tag)}
            ></button>
          {/if}
        {/snippet}
      </Item>
    {/each}
  </Canvas>
{/if}
