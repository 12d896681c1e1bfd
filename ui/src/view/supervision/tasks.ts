// Flattens the supervision trees of all nodes into one list, and describes and filters its tasks.
// This module does no I/O.
//
//   lab-a                        the node, level 1
//     ownership                  level 2
//       segments ...
//
// A task's id is its node followed by its path without the root, as on the command line:
// "lab-a/ownership/segments/cryo".

import { saysGaveUp } from '../../data/legacy-text';
import { formatAge, formatSpan } from '../../format/time';
import {
  ChildKind,
  ChildState,
  type GetTaskResponse,
  type Tree,
  type TreeChild,
} from '../../gen/labkeeper/v1/tree_pb.js';

/** A node's tree, or why it could not be fetched. */
export interface NodeTree {
  node: string;
  tree?: Tree | undefined;
  error: string;
}

export interface Task {
  id: string;
  name: string;
  node: string;
  /** 1 for a node. */
  level: number;
  /** The number of its descendants, and of its unhealthy descendants. */
  below: number;
  unhealthyBelow: number;
  /** Absent for a node whose tree is unknown. */
  child?: TreeChild;
  state: State;
  /** The node's uptime, in ms. */
  nowMs: number;
}

export interface State {
  text: string;
  /** `moving` is transient. `wrong` needs attention or is being retried. */
  kind: 'good' | 'moving' | 'wrong';
}

/** The filter word that selects unhealthy tasks. */
export const UNHEALTHY_FILTER = 'is:troubled';

export function tasksOf({ node, tree, error }: NodeTree): readonly Task[] {
  const noDescendants = { below: 0, unhealthyBelow: 0 };
  if (!tree)
    return [
      {
        id: node,
        name: node,
        node,
        level: 1,
        ...noDescendants,
        state: { text: `unknown: ${error}`, kind: 'wrong' },
        nowMs: 0,
      },
    ];
  const nowMs = Number(tree.nowMs);
  const tasks: Task[] = tree.children.map((child) => {
    const parts = child.path.split('/');
    const name = parts.length === 1 ? node : (parts.at(-1) ?? '');
    // prettier-ignore
    return { id: [node, ...parts.slice(1)].join('/'), name, node, level: parts.length, ...noDescendants, child, state: stateOf(child, tree), nowMs };
  });
  // Each task follows its supervisor, so its ancestors are the latest task of each lower level.
  const ancestors: Task[] = [];
  for (const task of tasks) {
    ancestors.length = task.level - 1;
    for (const each of ancestors) {
      each.below += 1;
      each.unhealthyBelow += isUnhealthy(task) ? 1 : 0;
    }
    ancestors.push(task);
  }
  return tasks;
}

/** The branches that the user has expanded (true) or collapsed (false), by task id. */
export type FoldState = ReadonlyMap<string, boolean>;

/** Checks whether a task is expanded. By default it is if a descendant is unhealthy or selected. */
export function isOpen({ id, unhealthyBelow }: Task, folds: FoldState, chosen: string): boolean {
  return folds.get(id) ?? (unhealthyBelow > 0 || chosen.startsWith(`${id}/`));
}

/**
 * Returns the visible tasks: those in expanded branches or, with a filter, the matches and their
 * ancestors.
 */
export function visibleTasks(
  tasks: readonly Task[],
  filter: string,
  folds: FoldState,
  chosen: string,
): readonly Task[] {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) {
    const folded = new Set(tasks.flatMap((task) => (isOpen(task, folds, chosen) ? [] : [task.id])));
    return tasks.filter(({ id }) => !ancestorsOf(id).some((each) => folded.has(each)));
  }
  const found = tasks.filter((task) =>
    words.every((word) =>
      word === UNHEALTHY_FILTER ? isUnhealthy(task) : textOf(task).includes(word),
    ),
  );
  const shown = new Set(found.flatMap(({ id }) => [id, ...ancestorsOf(id)]));
  return tasks.filter(({ id }) => shown.has(id));
}

/** Checks whether a task needs attention: it is down, not ready, or has failed recently. */
export function isUnhealthy({ state, child }: Task): boolean {
  return state.kind !== 'good' || (child !== undefined && hasFailedRecently(child));
}

/** Describes the total restarts, and those that count towards the restart limit. */
export function describeRestarts({ restarts, restartsInWindow, restartsMax }: TreeChild): string {
  return restarts === 0n
    ? ''
    : `${restarts}${restartsInWindow > 0 ? `, recently ${restartsInWindow} of ${restartsMax}` : ''}`;
}

/** Describes the last failure, if there was one. */
export function describeFailure({ child, nowMs }: Task): string {
  const exit = child?.lastExit;
  return exit?.abnormal ? `${formatAge(nowMs - Number(exit.atMs))} ago: ${exit.reason}` : '';
}

/** Formats the time in the current state. */
export function ageOf({ child, nowMs }: Task): string {
  return child ? formatAge(nowMs - Number(child.sinceMs)) : '';
}

/** Returns a supervisor's restart strategy. Empty for workers. */
export function describeStrategy({ child }: Task): string {
  return child?.strategy.replaceAll('_', ' ') ?? '';
}

/**
 * Returns a task's wakes per second between two samples. Returns undefined if the task or its node
 * restarted in between.
 */
export function wakesPerS(
  before: GetTaskResponse | undefined,
  { wakes, nowMs }: GetTaskResponse,
): number | undefined {
  if (!before || wakes < before.wakes || nowMs <= before.nowMs) return undefined;
  return Math.round((Number(wakes - before.wakes) * 1_000) / Number(nowMs - before.nowMs));
}

export function isSupervisor({ child }: Task): boolean {
  return child?.kind === ChildKind.SUPERVISOR;
}

/**
 * Checks for a recent failure. `restartsInWindow` is shared with the task's siblings, so it does
 * not suffice by itself.
 */
function hasFailedRecently({ restarts, restartsInWindow, lastExit }: TreeChild): boolean {
  return restarts > 0n && restartsInWindow > 0 && lastExit?.abnormal === true;
}

function stateOf(child: TreeChild, tree: Tree): State {
  const nowMs = Number(tree.nowMs);
  switch (child.state) {
    case ChildState.RUNNING:
      // A supervisor fails by giving up on a task below it.
      if (
        child.kind === ChildKind.SUPERVISOR &&
        hasFailedRecently(child) &&
        (child.gaveUp ?? saysGaveUp(child.lastExit?.reason ?? ''))
      )
        return { text: 'escalated, running', kind: 'wrong' };
      return child.busySinceMs === undefined
        ? { text: 'running', kind: 'good' }
        : { text: `busy for ${formatSpan(nowMs - Number(child.busySinceMs))}`, kind: 'moving' };
    case ChildState.STOPPED:
      return { text: 'finished', kind: 'good' };
    case ChildState.WAITING:
      return { text: `waits for ${blockingSibling(child, tree) || 'its turn'}`, kind: 'moving' };
    case ChildState.STARTING:
      return { text: 'starting', kind: 'moving' };
    case ChildState.STOPPING:
      return { text: 'stopping', kind: 'moving' };
    case ChildState.BACKING_OFF:
      return {
        text: `failed, retry in ${formatSpan(Math.max(0, Number(child.retryAtMs ?? 0n) - nowMs))}`,
        kind: 'wrong',
      };
    case ChildState.QUARANTINED:
      return { text: 'quarantined', kind: 'wrong' };
    default:
      return { text: 'state unknown', kind: 'wrong' };
  }
}

/** Returns the first earlier sibling that is not ready. */
function blockingSibling({ path }: TreeChild, { children }: Tree): string {
  const parent = path.slice(0, path.lastIndexOf('/') + 1);
  const isSibling = (other: TreeChild) =>
    other.path.startsWith(parent) && !other.path.slice(parent.length).includes('/');
  const before = children
    .slice(
      0,
      children.findIndex((other) => other.path === path),
    )
    .filter(isSibling);
  const first = before.find(
    ({ state }) => state !== ChildState.RUNNING && state !== ChildState.STOPPED,
  );
  return first?.path.slice(parent.length) ?? '';
}

/** Returns the ids of a task's ancestors, ending with its node. */
function ancestorsOf(id: string): string[] {
  const cut = id.lastIndexOf('/');
  return cut < 0 ? [] : [id.slice(0, cut), ...ancestorsOf(id.slice(0, cut))];
}

function textOf({ id, state, child }: Task): string {
  return `${id} ${state.text} ${child?.lastExit?.reason ?? ''} ${child?.quarantine ?? ''}`.toLowerCase();
}
