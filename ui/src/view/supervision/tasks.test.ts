import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { ChildKind, ChildState, TreeSchema } from '../../gen/labkeeper/v1/tree_pb.js';
import {
  describeFailure,
  isOpen,
  isUnhealthy,
  describeRestarts,
  visibleTasks,
  tasksOf,
  UNHEALTHY_FILTER,
} from './tasks';

const failed = { atMs: 58_000n, reason: 'panicked: index out of bounds', abnormal: true };
const DOWN = {
  state: ChildState.BACKING_OFF,
  retryAtMs: 61_600n,
  restarts: 3n,
  restartsInWindow: 2,
  restartsMax: 5,
  lastExit: failed,
};
const BUS = 'node/segments/cryo/10.0.4.11:502';

/**
 * The tree of lab-a: a segment with two tasks, followed by the `keeper` task. `more` overrides
 * tasks by path.
 */
function tasks(more: Record<string, object> = {}) {
  const paths = [
    'node',
    'node/api',
    'node/api/http',
    'node/segments',
    'node/segments/cryo',
    BUS,
    'node/segments/cryo/control',
    'node/keeper',
  ];
  const isSupervisor = (path: string) => paths.some((other) => other.startsWith(`${path}/`));
  const children = paths.map((path) => ({
    ...{
      path,
      kind: isSupervisor(path) ? ChildKind.SUPERVISOR : ChildKind.WORKER,
      state: ChildState.RUNNING,
      restartsMax: 5,
    },
    ...more[path],
  }));
  return tasksOf({
    node: 'lab-a',
    tree: create(TreeSchema, { node: 'lab-a', nowMs: 60_000n, children }),
    error: '',
  });
}
const taskAt = (all: ReturnType<typeof tasks>, id: string) => all.find((task) => task.id === id)!;
const ids = (all: ReturnType<typeof tasks>) => all.map(({ id }) => id);

describe('a task', () => {
  it('has escalated if its node says so, and by its reason only at an older node', () => {
    const stateOf = (reason: string, gaveUp?: boolean) => {
      const lastExit = { ...failed, reason };
      const all = tasks({ 'node/api': { ...DOWN, state: ChildState.RUNNING, lastExit, gaveUp } });
      return taskAt(all, 'lab-a/api').state.text;
    };

    expect(stateOf('any wording', true)).toBe('escalated, running');
    expect(stateOf('by ann: I gave up: too slow', false)).toBe('running');
    expect(stateOf('failed: node/api gave up: restart 6')).toBe('escalated, running');
  });

  it('that fails shows its restarts and last error, and is counted in its ancestors', () => {
    const all = tasks({ [BUS]: DOWN });
    const bus = taskAt(all, 'lab-a/segments/cryo/10.0.4.11:502');
    expect(bus.state).toEqual({ text: 'failed, retry in 1.6 s', kind: 'wrong' });
    expect(describeRestarts(bus.child!)).toBe('3, recently 2 of 5');
    expect(describeFailure(bus)).toBe('2.0 s ago: panicked: index out of bounds');
    // prettier-ignore
    expect(all.map(({ below, unhealthyBelow }) => [below, unhealthyBelow])).toEqual([[7, 1], [1, 0], [0, 0], [3, 1], [2, 1], [0, 0], [0, 0], [0, 0]]);
  });

  it('stays unhealthy between two failures, but its siblings do not', () => {
    const recent = { restartsInWindow: 2, restartsMax: 5 };
    const all = tasks({
      [BUS]: { ...recent, restarts: 3n, lastExit: failed },
      'node/segments/cryo/control': recent,
    });
    expect(ids(all.filter(isUnhealthy))).toEqual(['lab-a/segments/cryo/10.0.4.11:502']);
  });

  it('names the task that blocks its start', () => {
    const [starting, waiting] = [{ state: ChildState.STARTING }, { state: ChildState.WAITING }];
    const keeper = (more: object) =>
      taskAt(tasks({ ...more, 'node/keeper': waiting }), 'lab-a/keeper').state.text;
    expect(keeper({ 'node/segments': starting })).toBe('waits for segments');
    expect(keeper({ 'node/api': starting, 'node/segments': waiting })).toBe('waits for api');
  });

  it('has a distinct text for every state', () => {
    const states = Object.values(ChildState).filter((each) => typeof each === 'number');
    expect(
      new Set(
        states.map(
          (state) => taskAt(tasks({ 'node/keeper': { state } }), 'lab-a/keeper').state.text,
        ),
      ).size,
    ).toBe(states.length);
  });
});

describe('the tree', () => {
  it('expands unhealthy and selected branches, and those that the user expands', () => {
    const healthy = tasks();
    const top = ['lab-a', 'lab-a/api', 'lab-a/segments', 'lab-a/keeper'];
    expect(ids(visibleTasks(healthy, '', new Map(), ''))).toEqual(['lab-a']);
    expect(ids(visibleTasks(healthy, '', new Map([['lab-a', true]]), ''))).toEqual(top);
    expect(ids(visibleTasks(healthy, '', new Map(), 'lab-a/segments/cryo/control'))).toContain(
      'lab-a/segments/cryo/control',
    );
    const unhealthy = tasks({ [BUS]: DOWN });
    expect(ids(visibleTasks(unhealthy, '', new Map(), ''))).toContain(
      'lab-a/segments/cryo/10.0.4.11:502',
    );
    expect(
      isOpen(taskAt(unhealthy, 'lab-a/segments'), new Map([['lab-a/segments', false]]), ''),
    ).toBe(false);
  });

  it('shows only the matches and their ancestors when filtered', () => {
    const above = ['lab-a', 'lab-a/segments', 'lab-a/segments/cryo'];
    expect(ids(visibleTasks(tasks(), 'control', new Map(), ''))).toEqual([
      ...above,
      'lab-a/segments/cryo/control',
    ]);
    expect(ids(visibleTasks(tasks({ [BUS]: DOWN }), UNHEALTHY_FILTER, new Map(), ''))).toEqual([
      ...above,
      'lab-a/segments/cryo/10.0.4.11:502',
    ]);
    expect(
      ids(visibleTasks(tasks({ [BUS]: DOWN }), `${UNHEALTHY_FILTER} api`, new Map(), '')),
    ).toEqual([]);
  });

  it('of an unreachable node is unknown and counts as unhealthy', () => {
    const [task, ...others] = tasksOf({ node: 'lab-b', error: 'not responding' });
    expect([task?.state.text, others.length, isUnhealthy(task!)]).toEqual([
      'unknown: not responding',
      0,
      true,
    ]);
  });
});
