// The tasks of all nodes as one tree, flattened: which are shown, what each has to say, and what it waits for. Pure.
//
//   lab-a                        the node, level 1
//     ownership                  level 2
//       segments ...
//
// A task is named by its node and its path there without the root, as the command line has it: "lab-a/ownership/segments/cryo".

import { formatAge, formatSpan } from '../../format/time';
import { ChildKind, ChildState, type GetTaskResponse, type Tree, type TreeChild } from '../../gen/labkeeper/v1/tree_pb.js';

/** A node with its tree, or why that is not known. */
export interface Told {
  node: string;
  tree?: Tree | undefined;
  trouble: string;
}

export interface Task {
  id: string;
  name: string;
  node: string;
  /** 1 for a node. */
  level: number;
  /** How many tasks are below it, and how many of those are troubled. */
  below: number;
  troubledBelow: number;
  /** Absent for a node whose tree is not known. */
  child?: TreeChild;
  state: State;
  /** Its node's clock: milliseconds since it started. */
  nowMs: number;
}

export interface State {
  text: string;
  /** `moving` passes by itself; `wrong` waits for somebody, or comes back. */
  kind: 'good' | 'moving' | 'wrong';
}

/** The word of a filter that leaves only what is troubled. */
export const TROUBLED = 'is:troubled';

export function tasksOf({ node, tree, trouble }: Told): readonly Task[] {
  const nothing = { below: 0, troubledBelow: 0 };
  if (!tree)
    return [{ id: node, name: node, node, level: 1, ...nothing, state: { text: `not known: ${trouble}`, kind: 'wrong' }, nowMs: 0 }];
  const nowMs = Number(tree.nowMs);
  const tasks: Task[] = tree.children.map((child) => {
    const parts = child.path.split('/');
    const name = parts.length === 1 ? node : (parts.at(-1) ?? '');
    return { id: [node, ...parts.slice(1)].join('/'), name, node, level: parts.length, ...nothing, child, state: stateOf(child, tree), nowMs }; // prettier-ignore
  });
  // Each comes after its supervisor, so those above it are the last of each lower level.
  const above: Task[] = [];
  for (const task of tasks) {
    above.length = task.level - 1;
    for (const each of above) {
      each.below += 1;
      each.troubledBelow += isTroubled(task) ? 1 : 0;
    }
    above.push(task);
  }
  return tasks;
}

/** Which branches a person has unfolded (true) or folded (false), by task. */
export type Folds = ReadonlyMap<string, boolean>;

/** Whether what is below a task is shown. Unless a person has said so, that is where something is troubled, or chosen. */
export function isOpen({ id, troubledBelow }: Task, folds: Folds, chosen: string): boolean {
  return folds.get(id) ?? (troubledBelow > 0 || chosen.startsWith(`${id}/`));
}

/** Those to show: without what is folded away, or, if something is looked for, what fits and what stands above it. */
export function shownOf(tasks: readonly Task[], filter: string, folds: Folds, chosen: string): readonly Task[] {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) {
    const folded = new Set(tasks.flatMap((task) => (isOpen(task, folds, chosen) ? [] : [task.id])));
    return tasks.filter(({ id }) => !aboveOf(id).some((each) => folded.has(each)));
  }
  const found = tasks.filter((task) => words.every((word) => (word === TROUBLED ? isTroubled(task) : textOf(task).includes(word))));
  const shown = new Set(found.flatMap(({ id }) => [id, ...aboveOf(id)]));
  return tasks.filter(({ id }) => shown.has(id));
}

/** Whether somebody should look at it: it is down or not ready, or has failed and may be given up. */
export function isTroubled({ state, child }: Task): boolean {
  return state.kind !== 'good' || (child !== undefined && hasFailedLately(child));
}

/** Its restarts: all, and those that count towards giving it up. */
export function restartsOf({ restarts, restartsInWindow, restartsMax }: TreeChild): string {
  return restarts === 0n ? '' : `${restarts}${restartsInWindow > 0 ? `, lately ${restartsInWindow} of ${restartsMax}` : ''}`;
}

/** How it last failed, if it ever did. */
export function failureOf({ child, nowMs }: Task): string {
  const exit = child?.lastExit;
  return exit?.abnormal ? `${formatAge(nowMs - Number(exit.atMs))} ago: ${exit.reason}` : '';
}

/** For how long it has been as it is. */
export function ageOf({ child, nowMs }: Task): string {
  return child ? formatAge(nowMs - Number(child.sinceMs)) : '';
}

/** Whom a supervisor restarts with a task that fails; empty for others. */
export function strategyOf({ child }: Task): string {
  return child?.strategy.replaceAll('_', ' ') ?? '';
}

/** How often a task was woken between two looks; undefined if it, or its node, is new since the first. */
export function wakesPerS(before: GetTaskResponse | undefined, { wakes, nowMs }: GetTaskResponse): number | undefined {
  if (!before || wakes < before.wakes || nowMs <= before.nowMs) return undefined;
  return Math.round((Number(wakes - before.wakes) * 1_000) / Number(nowMs - before.nowMs));
}

export function isSupervisor({ child }: Task): boolean {
  return child?.kind === ChildKind.SUPERVISOR;
}

/** The count is shared with its siblings, so one that never failed may have a part in it. */
function hasFailedLately({ restarts, restartsInWindow, lastExit }: TreeChild): boolean {
  return restarts > 0n && restartsInWindow > 0 && lastExit?.abnormal === true;
}

function stateOf(child: TreeChild, tree: Tree): State {
  const nowMs = Number(tree.nowMs);
  switch (child.state) {
    case ChildState.RUNNING:
      // A supervisor fails by giving up on a task below it.
      if (child.kind === ChildKind.SUPERVISOR && hasFailedLately(child) && child.lastExit?.reason.includes(' gave up: '))
        return { text: 'escalated, running', kind: 'wrong' };
      return child.busySinceMs === undefined
        ? { text: 'running', kind: 'good' }
        : { text: `busy for ${formatSpan(nowMs - Number(child.busySinceMs))}`, kind: 'moving' };
    case ChildState.STOPPED:
      return { text: 'finished', kind: 'good' };
    case ChildState.WAITING:
      return { text: `waits for ${waitsFor(child, tree) || 'its turn'}`, kind: 'moving' };
    case ChildState.STARTING:
      return { text: 'starting', kind: 'moving' };
    case ChildState.STOPPING:
      return { text: 'stopping', kind: 'moving' };
    case ChildState.BACKING_OFF:
      return { text: `failed, again in ${formatSpan(Math.max(0, Number(child.retryAtMs ?? 0n) - nowMs))}`, kind: 'wrong' };
    case ChildState.QUARANTINED:
      return { text: 'quarantined', kind: 'wrong' };
    default:
      return { text: 'state not known', kind: 'wrong' };
  }
}

/** The first sibling before it that is not ready. */
function waitsFor({ path }: TreeChild, { children }: Tree): string {
  const parent = path.slice(0, path.lastIndexOf('/') + 1);
  const isSibling = (other: TreeChild) => other.path.startsWith(parent) && !other.path.slice(parent.length).includes('/');
  const before = children
    .slice(
      0,
      children.findIndex((other) => other.path === path),
    )
    .filter(isSibling);
  const first = before.find(({ state }) => state !== ChildState.RUNNING && state !== ChildState.STOPPED);
  return first?.path.slice(parent.length) ?? '';
}

/** Names of all above a task, its node last. */
function aboveOf(id: string): string[] {
  const cut = id.lastIndexOf('/');
  return cut < 0 ? [] : [id.slice(0, cut), ...aboveOf(id.slice(0, cut))];
}

function textOf({ id, state, child }: Task): string {
  return `${id} ${state.text} ${child?.lastExit?.reason ?? ''} ${child?.quarantine ?? ''}`.toLowerCase();
}
