<!--
  The cards of a draft. They show live values but operate nothing. A click selects a card, and
  dragging or the arrow buttons move it.
-->
<script lang="ts">
  import Sortable from 'sortablejs';
  import { tick } from 'svelte';
  import type { AppState } from '../../../state/page.svelte';
  import Icon from '../../parts/Icon.svelte';
  import { COLUMNS, headingOf } from '../cards';
  import CardView from '../CardView.svelte';
  import DrawingEditor from '../drawing/DrawingEditor.svelte';
  import Grid from '../Grid.svelte';
  import type { Draft } from './draft.svelte';

  interface Props {
    page: AppState;
    draft: Draft;
    selectedId: number | undefined;
    onselect: (id: number) => void;
  }
  let { page, draft, selectedId, onselect }: Props = $props();

  /** A finger must rest this long before it drags a card, in ms. A quicker movement scrolls. */
  const TOUCH_DELAY_MS = 250;

  // svelte-ignore state_referenced_locally (`page` never changes)
  const readOnlyPage = Object.create(page, { isOperable: { value: false } }) as AppState;
  const { slots } = $derived(draft.content);

  function sortable(grid: HTMLElement) {
    let nextSibling: Node | null = null;
    const list = Sortable.create(grid, {
      handle: '.cover',
      // An animated card stays under the pointer while it moves away, and is then swapped back.
      animation: 0,
      // Firefox does not start a native drag on a button.
      forceFallback: true,
      fallbackOnBody: true,
      fallbackTolerance: 5,
      delay: TOUCH_DELAY_MS,
      delayOnTouchOnly: true,
      // Without this, cards of different widths swap back and forth under the pointer.
      invertSwap: true,
      onChoose: ({ item }) => (nextSibling = item.nextSibling),
      onEnd({ item, oldIndex = 0, newIndex = 0 }) {
        // Svelte owns the order of the elements, so Sortable's move is undone and applied to the
        // draft.
        grid.insertBefore(item, nextSibling);
        draft.move(oldIndex, newIndex);
      },
    });
    return () => list.destroy();
  }

  /**
   * Moving an element takes the focus from its button. It is restored, so that the key can be
   * pressed again.
   */
  async function move({ currentTarget }: { currentTarget: HTMLElement }, from: number, to: number) {
    draft.move(from, to);
    await tick();
    currentTarget.focus();
  }
</script>

<div class="margin">
  <Grid attach={sortable}>
    {#each slots as { id, card }, at (id)}
      {const isSelected = $derived(id === selectedId)}
      {const isDrawing = $derived(isSelected && card.type === 'drawing')}
      {const title = $derived(
        card.type === 'heading' ? card.text : headingOf(card, page.config.site).title,
      )}
      <div
        class={['slot', { selected: isSelected }]}
        style:--width={isDrawing ? COLUMNS : card.width}
        data-testid="slot"
      >
        {#if isDrawing}
          <div class="card drawing">
            <DrawingEditor page={readOnlyPage} {card} onchange={(next) => draft.update(id, next)} />
          </div>
        {:else}
          <div class="preview" inert><CardView page={readOnlyPage} {card} /></div>
          <button
            class="cover"
            aria-label="Edit the card {title}"
            aria-pressed={isSelected}
            onclick={() => onselect(id)}
          ></button>
        {/if}
        <div class="tools" role="group" aria-label="Arrange the card {title}">
          <button
            class="ghost icon"
            aria-label="Move earlier"
            title="Move earlier"
            onclick={(event) => move(event, at, at - 1)}
          >
            <Icon name="left" />
          </button>
          <button
            class="ghost icon"
            aria-label="Move later"
            title="Move later"
            onclick={(event) => move(event, at, at + 1)}
          >
            <Icon name="right" />
          </button>
          <button
            class="ghost icon"
            aria-label="Remove"
            title="Remove"
            onclick={() => draft.remove(id)}
          >
            <Icon name="trash" />
          </button>
        </div>
      </div>
    {/each}
  </Grid>
</div>

<style>
  /* Room for the tools and outlines of the outer cards. */
  .margin {
    padding: 14px 4px 4px;
  }
  .slot {
    position: relative;
    border-radius: var(--radius);
    scroll-margin: 16px;
  }
  .slot:hover {
    outline: 2px solid var(--normal);
  }
  .slot.selected {
    outline: 2px solid var(--focus);
  }
  .slot:global(.sortable-ghost) {
    opacity: 0.35;
  }
  .preview {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    min-height: 44px;
  }
  .drawing {
    padding: 20px 14px 12px;
  }
  .cover {
    position: absolute;
    inset: 0;
    border: 0;
    background: none;
    cursor: grab;
  }
  .tools {
    position: absolute;
    top: -14px;
    right: 8px;
    display: flex;
    border: 1px solid var(--line);
    border-radius: var(--radius-small);
    background: var(--panel);
    box-shadow: var(--shadow);
  }
  .slot:not(.selected, :hover, :focus-within) .tools {
    opacity: 0;
    pointer-events: none;
  }
</style>
