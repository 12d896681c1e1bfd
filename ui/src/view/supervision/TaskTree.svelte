<!-- The supervision tree, virtualized. Arrow keys select, expand and collapse. -->
<script lang="ts">
  import { rowsInView, scrollToRow } from '../../data/window';
  import { actionOf, ROWS } from '../keys';
  import { FOLDS } from './keys';
  import {
    ageOf,
    describeFailure,
    type FoldState,
    isOpen,
    isSupervisor,
    describeRestarts,
    describeStrategy,
    type Task,
  } from './tasks';

  interface Props {
    tasks: readonly Task[];
    chosen: string;
    onchoose: (id: string) => void;
    folds: FoldState;
    onfold: (id: string, isOpen: boolean) => void;
  }
  let { tasks, chosen, onchoose, folds, onfold }: Props = $props();

  /** Row heights in pixels. On a phone, a task has two lines. */
  const ROW_HEIGHT = 28;
  const CARD_HEIGHT = 52;
  const PHONE_WIDTH = 700;

  const idPrefix = $props.id();
  let tree = $state<HTMLElement>();
  let scrollTop = $state(0);
  let height = $state(600);
  let width = $state(0);

  const isNarrow = $derived(width > 0 && width < PHONE_WIDTH);
  const rowHeight = $derived(isNarrow ? CARD_HEIGHT : ROW_HEIGHT);
  const view = $derived(rowsInView(scrollTop, height, rowHeight, tasks.length));
  const at = $derived(tasks.findIndex(({ id }) => id === chosen));

  $effect(() => {
    if (tree && at >= 0) tree.scrollTop = scrollToRow(at, tree.scrollTop, height, rowHeight);
  });

  function onkeydown(event: KeyboardEvent) {
    const action = actionOf(event, ROWS) ?? actionOf(event, FOLDS);
    if (!action) return;
    event.preventDefault();
    const screen = Math.max(1, Math.floor(height / rowHeight) - 1);
    const task = tasks[at];
    const moveTo = (row: number) =>
      onchoose(tasks[Math.max(0, Math.min(tasks.length - 1, row))]?.id ?? '');
    if (action === 'leave') onchoose('');
    else if (action === 'unfold' || action === 'fold') {
      const shouldOpen = action === 'unfold';
      if (!task) return;
      if (task.below > 0 && isOpen(task, folds, chosen) !== shouldOpen) onfold(task.id, shouldOpen);
      else if (shouldOpen && task.below > 0) moveTo(at + 1);
      else if (!shouldOpen && task.level > 1) onchoose(task.id.slice(0, task.id.lastIndexOf('/')));
    } else if (action !== 'open')
      moveTo(
        {
          next: at + 1,
          previous: at - 1,
          below: at + screen,
          above: at - screen,
          first: 0,
          last: tasks.length,
        }[action],
      );
  }
</script>

<div class={['heads small quiet', { 'sr-only': isNarrow }]} aria-hidden="true">
  <span>Task</span><span>State</span><span class="age">For</span><span>Restarts</span><span>
    Last failure
  </span>
</div>
<div
  class={['tree', { narrow: isNarrow }]}
  role="tree"
  tabindex="0"
  aria-label="Tasks"
  aria-activedescendant={at >= view.from && at < view.to ? `${idPrefix}-${at}` : undefined}
  bind:this={tree}
  bind:clientHeight={height}
  bind:clientWidth={width}
  onscroll={() => (scrollTop = tree?.scrollTop ?? 0)}
  {onkeydown}
>
  <div role="none" class="all" style:height="{tasks.length * rowHeight}px">
    {#each tasks.slice(view.from, view.to) as task, i (task.id)}
      {const isUnfolded = $derived(isOpen(task, folds, chosen))}
      <!-- svelte-ignore a11y_click_events_have_key_events, a11y_interactive_supports_focus (the tree has the focus and takes the keys) -->
      <div
        class={['task', { chosen: task.id === chosen }]}
        id="{idPrefix}-{view.from + i}"
        role="treeitem"
        aria-level={task.level}
        aria-selected={task.id === chosen}
        aria-expanded={task.below > 0 ? isUnfolded : undefined}
        data-task={task.id}
        style:top="{(view.from + i) * rowHeight}px"
        style:height="{rowHeight}px"
        style:--level={task.level - 1}
        onclick={() => onchoose(task.id)}
        ondblclick={() => task.below > 0 && onfold(task.id, !isUnfolded)}
      >
        <span class={['name', { supervisor: isSupervisor(task) }]}>
          <!-- svelte-ignore a11y_no_static_element_interactions (for touch and mouse; the arrow keys do the same) -->
          <span
            class="fold"
            aria-hidden="true"
            onclick={(event) => {
              event.stopPropagation();
              if (task.below > 0) onfold(task.id, !isUnfolded);
            }}
          >
            {task.below === 0 ? '' : isUnfolded ? '▾' : '▸'}
          </span>{task.name}
          <span class="about small quiet">
            {task.child?.mailbox ? `${task.child.mailbox.depth} waiting` : describeStrategy(task)}
          </span>
        </span>
        <span class="state {task.state.kind}">
          {task.state.text}{#if !isUnfolded && task.unhealthyBelow > 0}<b class="wrong">
              , {task.unhealthyBelow} failing below
            </b>{/if}
        </span>
        <span class="age quiet">{ageOf(task)}</span>
        <span class="restarts">{task.child ? describeRestarts(task.child) : ''}</span>
        <span class="failure quiet">{task.child?.quarantine || describeFailure(task)}</span>
      </div>
    {/each}
  </div>
</div>

<style>
  .tree {
    flex: 1;
    min-height: 120px;
    overflow: hidden auto;
    contain: strict;
  }
  .tree:focus-visible {
    outline-offset: -3px;
  }
  .all {
    position: relative;
  }
  .heads,
  .task {
    display: grid;
    grid-template-columns: minmax(250px, 3fr) 170px 50px 120px minmax(0, 4fr);
    align-items: center;
    gap: 0 10px;
    padding: 0 12px;
    border-bottom: 1px solid var(--track);
    white-space: nowrap;
  }
  .heads {
    padding: 3px 12px;
  }
  .task {
    position: absolute;
    inset: 0 0 auto;
    cursor: default;
  }
  .task > * {
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .task:hover,
  .chosen {
    background: var(--bg);
  }
  .chosen {
    box-shadow: inset 4px 0 0 var(--ink);
  }
  .name {
    padding-left: calc(var(--level) * var(--indent, 16px));
  }
  .supervisor {
    font-weight: 600;
  }
  .about {
    font-weight: 400;
  }
  .fold {
    display: inline-block;
    width: 18px;
  }
  .age {
    text-align: right;
  }
  .good {
    color: var(--ink2);
  }
  .moving {
    color: var(--live);
  }
  .wrong {
    color: var(--p2);
    font-weight: 700;
  }
  .narrow .task {
    grid-template-columns: minmax(0, 1fr) auto;
    align-content: center;
  }
  .narrow .task > * {
    --indent: 8px;
    grid-row: 2;
  }
  .narrow .task > :is(.name, .restarts) {
    grid-row: 1;
  }
  .narrow .state {
    padding-left: calc(var(--level) * var(--indent) + 18px);
  }
  .narrow :is(.age, .about) {
    display: none;
  }
</style>
