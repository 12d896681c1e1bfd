<!--
  The supervision trees of all nodes, with failed, waiting and quarantined tasks. The selected task
  opens beside the tree.
-->
<script lang="ts" module>
  import { REVIEW } from '../keys';
  import { FOLDS } from './keys';

  export const title = 'Supervision';
  export const digit = 8;
  export const replay = 'none';
  export const isSecondary = true;
  export const keys = [FOLDS, REVIEW];
</script>

<script lang="ts">
  import { describeError } from '../../api/client';
  import { type GetClusterStatusResponse, NodeRole } from '../../gen/labkeeper/v1/cluster_pb.js';
  import { Query } from '../../state/query.svelte';
  import type { AppState } from '../../state/page.svelte';
  import TaskPanel from './TaskPanel.svelte';
  import TaskTree from './TaskTree.svelte';
  import {
    type FoldState,
    isUnhealthy,
    visibleTasks,
    tasksOf,
    type NodeTree,
    UNHEALTHY_FILTER,
  } from './tasks';

  let { page }: { page: AppState } = $props();

  /**
   * Polling interval, in ms. A tree with 1,000 devices is about 400 kB, and tasks fail within
   * seconds.
   */
  const EVERY_MS = 1_000;

  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(fetchAll, page.timer, EVERY_MS);
  const hasNodes = $derived((page.site.cluster?.nodes.length ?? 0) > 0);
  $effect(() => (hasNodes ? query.start() : undefined));

  let folds = $state.raw<FoldState>(new Map());

  const { filter, subject } = $derived(page.address.route);
  const tasks = $derived((query.data ?? []).flatMap(tasksOf));
  const shown = $derived(visibleTasks(tasks, filter, folds, subject));
  const unhealthy = $derived(tasks.filter(isUnhealthy).length);
  const chosen = $derived(tasks.find(({ id }) => id === subject));
  const words = $derived(filter.split(/\s+/).filter(Boolean));
  const isOnlyUnhealthy = $derived(words.includes(UNHEALTHY_FILTER));

  const choose = (id: string) => page.address.go({ subject: id });
  const setFilter = (text: string) => page.address.go({ filter: text });
  const toggleUnhealthy = () =>
    setFilter(
      (isOnlyUnhealthy
        ? words.filter((word) => word !== UNHEALTHY_FILTER)
        : [...words, UNHEALTHY_FILTER]
      ).join(' '),
    );

  function fetchAll(): Promise<readonly NodeTree[]> {
    return Promise.all((page.site.cluster?.nodes ?? []).map(fetchTree));
  }

  /**
   * Fetches a node's tree. A node that is known to be unreachable is skipped, because every request
   * would wait for it.
   */
  async function fetchTree({
    name,
    role,
  }: GetClusterStatusResponse['nodes'][number]): Promise<NodeTree> {
    if (role === NodeRole.UNREACHABLE) return { node: name, error: 'not responding' };
    try {
      return { node: name, tree: (await page.client.getTree(name)).tree, error: 'empty response' };
    } catch (error) {
      return { node: name, error: describeError(error).message };
    }
  }
</script>

<div class={['work', { chosen }]}>
  <section class="card" aria-label="Tasks of all nodes">
    <div class="bar">
      <label for="search">Search</label>
      <input
        id="search"
        type="search"
        autocomplete="off"
        spellcheck="false"
        placeholder="cryo   lab-a   panicked"
        value={filter}
        oninput={(event) => setFilter(event.currentTarget.value)}
      />
      <button aria-pressed={isOnlyUnhealthy} onclick={toggleUnhealthy}>Only failing</button>
      <span class={unhealthy > 0 ? 'some' : 'quiet'}>
        {unhealthy > 0
          ? `${unhealthy} of ${tasks.length} failing`
          : `${tasks.length} tasks, none failing`}
      </span>
    </div>
    {#if shown.length > 0}
      <TaskTree
        tasks={shown}
        chosen={subject}
        onchoose={choose}
        {folds}
        onfold={(id, isOpen) => (folds = new Map(folds).set(id, isOpen))}
      />
    {:else}
      <p class="none">
        {query.data === undefined
          ? 'Loading …'
          : isOnlyUnhealthy
            ? 'No matching task is failing.'
            : 'No task matches.'}
      </p>
    {/if}
  </section>
  {#if chosen}
    {#key chosen.id}
      <aside aria-label="Selected task">
        <TaskPanel {page} task={chosen} ondone={() => query.start()} onclose={() => choose('')} />
      </aside>
    {/key}
  {/if}
</div>

<style>
  .work {
    flex: 1;
    min-height: 0;
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 10px;
  }
  .chosen {
    grid-template-columns: minmax(0, 1fr) 340px;
  }
  aside {
    overflow-y: auto;
  }
  section {
    display: flex;
    flex-direction: column;
    min-height: 0;
    padding: 0;
  }
  .bar {
    display: flex;
    align-items: center;
    gap: 10px;
    padding: 6px 12px;
    border-bottom: 1px solid var(--line);
    white-space: nowrap;
  }
  label {
    font-weight: 700;
  }
  input {
    flex: 1;
    max-width: 420px;
  }
  button[aria-pressed='true'] {
    background: var(--ink);
    color: var(--panel);
    font-weight: 700;
  }
  .some {
    color: var(--p2);
    font-weight: 700;
  }
  .none {
    padding: 24px 14px;
  }
  @media (max-width: 1199px) {
    .chosen {
      grid-template: minmax(200px, 1fr) fit-content(55%) / minmax(0, 1fr);
    }
  }
  /* On a phone, the selected task replaces the tree. */
  @media (max-width: 699px) {
    .chosen {
      grid-template: auto / minmax(0, 1fr);
    }
    .chosen section {
      display: none;
    }
    label,
    .bar span {
      display: none;
    }
  }
</style>
