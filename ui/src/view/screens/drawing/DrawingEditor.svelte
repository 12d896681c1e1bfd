<!--
  Edits a drawing with the pointer or the keyboard. A whole drag is reported as one change, so that
  one undo reverts it.
-->
<script lang="ts">
  import { create } from '@bufbuild/protobuf';
  import { tick } from 'svelte';
  import {
    type Card,
    type DrawingItem,
    DrawingItemSchema,
  } from '../../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../../state/page.svelte';
  import Icon from '../../parts/Icon.svelte';
  import type { IconName } from '../../parts/icons';
  import TagPicker from '../../parts/TagPicker.svelte';
  import Canvas from './Canvas.svelte';
  import {
    corner,
    FINE,
    freePosition,
    GRID,
    moved,
    nextCorner,
    type Point,
    resized,
    withMovedCorner,
  } from './geometry';
  import Glyph from './Glyph.svelte';
  import ImageField from './ImageField.svelte';
  import Item from './Item.svelte';
  import ItemFields from './ItemFields.svelte';
  import StateFields from './StateFields.svelte';
  import { specOf, symbolFor, SYMBOLS, takesTag } from './symbols';

  let { page, card, onchange }: { page: AppState; card: Card; onchange: (card: Card) => void } =
    $props();

  /** Changes an item for a movement of the pointer or an arrow key. */
  type Gesture = (item: DrawingItem, by: Point, step: number) => DrawingItem;

  const ARROWS: Record<string, [number, number]> = {
    ArrowLeft: [-1, 0],
    ArrowRight: [1, 0],
    ArrowUp: [0, -1],
    ArrowDown: [0, 1],
  };
  /** A press that moves less than this many pixels is a click. */
  const DRAG_PX_MIN = 4;

  let root = $state<HTMLElement>();
  let grid = $state<HTMLElement>();
  let index = $state(-1);
  let isSnapping = $state(true);
  /** The selected item while it is dragged. */
  let dragged = $state.raw<DrawingItem>();
  /** The corners of the pipe that is being drawn, and the corner that the next click would add. */
  let pipe = $state.raw<Point[]>();
  let preview = $state.raw<Point>();

  const columns = $derived(card.width || 1);
  const step = $derived(isSnapping ? GRID : FINE);
  const selected = $derived(dragged ?? card.items[index]);
  const resize: Gesture = (item, by, size) => resized(item, columns, by, size / 2);

  const setItems = (items: DrawingItem[]) => onchange({ ...card, items });
  const replace = (item: DrawingItem) =>
    setItems(card.items.map((each, at) => (at === index ? item : each)));
  const focus = (selector: string) =>
    tick().then(() => root?.querySelector<HTMLElement>(selector)?.focus());
  const focusSelected = () => focus('.target[aria-pressed=true]');

  /** Adds an item and selects it. Pipes and vessels go behind the other items. */
  function insert(item: DrawingItem) {
    const layer = ({ symbol }: DrawingItem) =>
      symbol === 'pipe' ? 0 : symbol === 'vessel' ? 1 : 2;
    const front = card.items.findIndex((other) => layer(other) > layer(item));
    index = front < 0 || layer(item) === 2 ? card.items.length : front;
    setItems([...card.items.slice(0, index), item, ...card.items.slice(index)]);
  }

  function add(symbol: string, tag = '') {
    pipe = undefined;
    const screen = symbol === 'link' ? (page.screens.all[0]?.name ?? '') : '';
    insert(
      create(DrawingItemSchema, {
        symbol,
        tag,
        screen,
        label: symbol === 'text' ? 'Text' : '',
        ...freePosition(card.items),
      }),
    );
    void (tag || symbol === 'vessel' ? focusSelected() : focus('.fields :is(input, select)'));
  }

  function addPipe(points: readonly Point[]) {
    pipe = preview = undefined;
    if (points.length < 2) return;
    insert(create(DrawingItemSchema, { symbol: 'pipe', points: points.map(corner) }));
    void focusSelected();
  }

  function choose(symbol: string, event: MouseEvent) {
    if (symbol !== 'pipe') add(symbol);
    else if (pipe) addPipe(pipe);
    // The keyboard cannot point at corners, so it starts with a straight pipe.
    else if (event.detail === 0) addPipe([30, 70].map((x) => ({ x, y: 40 })));
    else [pipe, index] = [[], -1];
  }

  function positionOf({ clientX, clientY }: MouseEvent): Point {
    const { left, top, width, height } = grid?.getBoundingClientRect() ?? new DOMRect();
    return { x: (100 * (clientX - left)) / width, y: (100 * (clientY - top)) / height };
  }

  /**
   * Adds a corner to the pipe that is being drawn. A second click on the last corner finishes the
   * pipe.
   */
  function onGridClick(event: MouseEvent) {
    if (!pipe) return void (index = -1);
    const last = pipe.at(-1);
    const next = nextCorner(last, positionOf(event), step);
    if (next.x === last?.x && next.y === last.y) addPipe(pipe);
    else pipe = [...pipe, next];
  }

  function drag(down: PointerEvent, gesture: Gesture) {
    const [item, handle, from] = [
      card.items[index],
      down.currentTarget as HTMLElement | SVGElement,
      positionOf(down),
    ];
    if (!item || down.button !== 0) return;
    handle.setPointerCapture(down.pointerId);
    handle.onpointermove = (event) => {
      if (
        !dragged &&
        Math.hypot(event.clientX - down.clientX, event.clientY - down.clientY) < DRAG_PX_MIN
      )
        return;
      const to = positionOf(event);
      dragged = gesture(item, { x: to.x - from.x, y: to.y - from.y }, step);
    };
    handle.onpointerup = handle.onpointercancel = ({ type }) => {
      if (dragged && type === 'pointerup') replace(dragged);
      dragged = undefined;
      handle.onpointermove = null;
    };
  }

  function pressPipe(event: PointerEvent, at: number) {
    // The browser would otherwise move the focus away from the pipe's control.
    event.preventDefault();
    index = at;
    drag(event, moved);
    void focusSelected();
  }

  function onKey(event: KeyboardEvent, gesture: Gesture, onDelete = remove) {
    const [x, y] = ARROWS[event.key] ?? [0, 0];
    if (!selected || event.ctrlKey || event.metaKey || event.altKey) return;
    if (x || y)
      replace((event.shiftKey ? resize : gesture)(selected, { x: x * step, y: y * step }, step));
    else if (event.key === 'Delete' || event.key === 'Backspace') onDelete();
    else if (event.key === 'r') rotate();
    else return;
    event.preventDefault();
    event.stopPropagation();
  }

  function onPipeKey(event: KeyboardEvent) {
    if (!pipe || (event.key !== 'Enter' && event.key !== 'Escape')) return;
    event.preventDefault();
    event.stopPropagation();
    addPipe(event.key === 'Enter' ? pipe : []);
  }

  function rotate() {
    if (selected && selected.symbol !== 'pipe')
      replace({ ...selected, rotation: (selected.rotation + 90) % 360 });
  }

  function remove() {
    setItems(card.items.filter((_, at) => at !== index));
    index = -1;
    void focus('.palette button');
  }

  function reorder(item: DrawingItem, toFront: boolean) {
    const others = card.items.filter((_, at) => at !== index);
    index = toFront ? others.length : 0;
    setItems(toFront ? [...others, item] : [item, ...others]);
  }

  function removeCorner(item: DrawingItem, cornerIndex: number) {
    if (item.points.length > 2)
      replace({ ...item, points: item.points.filter((_, at) => at !== cornerIndex) });
    void focusSelected();
  }

  function addCorner(item: DrawingItem) {
    const { x, y } = item.points.at(-1) ?? item;
    replace({ ...item, points: [...item.points, corner({ x, y: y > 80 ? y - 10 : y + 10 })] });
  }
</script>

{#snippet tool(icon: IconName, label: string, onclick: () => void)}
  <button type="button" class="ghost" {onclick}><Icon name={icon} />{label}</button>
{/snippet}

<svelte:window onkeydowncapture={onPipeKey} />

<div class="editor" bind:this={root}>
  <div class="palette" role="group" aria-label="Add a symbol">
    {#each Object.entries(SYMBOLS) as [symbol, { name }] (symbol)}
      <button
        type="button"
        aria-pressed={symbol === 'pipe' ? !!pipe : undefined}
        onclick={(event) => choose(symbol, event)}
      >
        <span><Glyph {symbol} /></span>{name}
      </button>
    {/each}
  </div>

  <div class="fields">
    {#if pipe}
      <p class="toolbar">
        Click each corner of the pipe. Click the last corner again to finish.
        <button type="button" onclick={() => addPipe(pipe ?? [])}>Finish the pipe</button>
      </p>
    {:else if selected}
      {#key index}<ItemFields {page} item={selected} {columns} onchange={replace} />{/key}
    {:else}
      <TagPicker
        {page}
        label="Add a tag to the drawing"
        onpick={(tag) => add(symbolFor(tag, page.config.tagOf(tag)?.type ?? ''), tag)}
      />
    {/if}
  </div>

  <div class="sheet" style:max-width="{columns * 360}px">
    <Canvas {page} {card}>
      <!-- svelte-ignore a11y_click_events_have_key_events, a11y_no_static_element_interactions (the palette adds pipes by keyboard) -->
      <div
        class={['grid', { drawing: pipe }]}
        bind:this={grid}
        onclick={onGridClick}
        onpointermove={(event) =>
          (preview = pipe && nextCorner(pipe.at(-1), positionOf(event), step))}
      ></div>
      {#each card.items as item, at (at)}
        <Item
          {page}
          item={(at === index && dragged) || item}
          {columns}
          onpress={(event) => pressPipe(event, at)}
        >
          {#snippet control(name)}
            <button
              type="button"
              class="target"
              aria-label={name}
              aria-pressed={at === index}
              onfocus={() => (index = at)}
              onpointerdown={(event) => ((index = at), drag(event, moved))}
              onkeydown={(event) => onKey(event, moved)}
            ></button>
            {#if at === index && item.symbol !== 'pipe'}
              <!-- svelte-ignore a11y_no_static_element_interactions (Shift with an arrow key also resizes) -->
              <span class="handle resize" onpointerdown={(event) => drag(event, resize)}></span>
            {/if}
          {/snippet}
        </Item>
      {/each}
      {#if pipe}
        <Item
          {page}
          item={create(DrawingItemSchema, {
            symbol: 'pipe',
            points: [...pipe, preview ?? []].flat().map(corner),
          })}
          {columns}
        >
          {#snippet control()}{/snippet}
        </Item>
      {/if}
      {#each selected?.points ?? [] as { x, y }, at (at)}
        {const gesture: Gesture = $derived((item, by, size) => withMovedCorner(item, at, by, size))}
        <button
          type="button"
          class="handle"
          aria-label="Corner {at + 1}"
          style:left="{x}%"
          style:top="{y}%"
          onpointerdown={(event) => drag(event, gesture)}
          onkeydown={(event) => onKey(event, gesture, () => selected && removeCorner(selected, at))}
        ></button>
      {/each}
    </Canvas>
  </div>

  <div class="toolbar actions">
    {#if selected}
      {const item = $derived(selected)}
      {#if item.symbol === 'pipe'}{@render tool('plus', 'Add a corner', () => addCorner(item))}
      {:else}{@render tool('rotate', 'Rotate', rotate)}{/if}
      {@render tool('copy', 'Duplicate', () => insert(moved(item, { x: 4, y: 4 }, step)))}
      {@render tool('up', 'To front', () => reorder(item, true))}
      {@render tool('down', 'To back', () => reorder(item, false))}
      {@render tool('trash', `Delete ${specOf(item.symbol).name.toLowerCase()}`, remove)}
    {:else}
      <span class="quiet small">
        Drag a symbol, or move it with the arrow keys. Shift with an arrow resizes it, and R rotates
        it.
      </span>
    {/if}
    <label class="push quiet small">
      <input type="checkbox" bind:checked={isSnapping} /> Snap to the grid
    </label>
  </div>
  {#if selected && takesTag(selected.symbol)}
    {#key index}<StateFields {page} item={selected} onchange={replace} />{/key}
  {/if}
  <ImageField {card} {onchange} />
</div>

<style>
  .editor {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 8px;
  }
  .palette {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(52px, 1fr));
    gap: 4px;
  }
  .palette button {
    flex-direction: column;
    gap: 0;
    padding: 4px 0 2px;
    font-size: 12px;
  }
  .palette span {
    width: 26px;
  }
  .palette [aria-pressed='true'] {
    background: var(--hover);
    border-color: var(--ink);
  }
  /* The fields keep their height, so that the drawing does not move when a drag selects an item. */
  .fields {
    display: grid;
    align-items: end;
    min-height: 56px;
  }
  .sheet {
    width: 100%;
    margin: 0 auto;
    border: 1px solid var(--line);
    border-radius: var(--radius-small);
    user-select: none;
  }
  .grid {
    position: absolute;
    inset: 0;
    background: radial-gradient(circle at 1px 1px, var(--normal) 1px, transparent 0) -1px -1px / 4%
      8%;
  }
  .drawing {
    z-index: 1;
    cursor: crosshair;
  }
  .sheet .target {
    cursor: move;
    touch-action: none;
  }
  .sheet .target[aria-pressed='true'] {
    outline: 2px solid var(--focus);
    outline-offset: 0;
  }
  .handle {
    position: absolute;
    translate: -50% -50%;
    width: 24px;
    height: 24px;
    min-height: 0;
    padding: 0;
    border: 0;
    background: radial-gradient(circle, var(--focus) 5px, transparent 6px);
    cursor: move;
    pointer-events: auto;
    touch-action: none;
  }
  .resize {
    top: calc(100% + 4px);
    left: calc(100% + 4px);
    cursor: nwse-resize;
  }
  .actions {
    gap: 2px;
    min-height: 28px;
  }
  .actions label {
    display: flex;
    align-items: center;
    gap: 4px;
  }
</style>
