// The supervision tree of each mock node, as in `node/src/compose.rs`. One task keeps failing while
// the lab has faults.

import { create } from '@bufbuild/protobuf';
import {
  ChildAction,
  ChildKind,
  ChildState,
  GetTreeResponseSchema,
} from '../src/gen/labkeeper/v1/tree_pb.js';

// prettier-ignore
const TASKS_BEFORE_SEGMENTS = ['api/', 'api/grpc', 'api/http', 'consensus', 'telemetry/', 'telemetry/relay', 'telemetry/peers', 'telemetry/rate', 'history/', 'history/recorder', 'history/fetcher', 'history/sinks', 'notify', 'watchdog', 'ownership/', 'ownership/membership', 'ownership/leader', 'ownership/reporter', 'ownership/session', 'ownership/segments/'];
const TASKS_AFTER_SEGMENTS = ['ownership/keeper', 'ownership/probes', 'ownership/own-alarms'];
/** While the lab has faults, the driver of this segment's device fails at this interval. */
const FAILING = { segment: 'gas', everyMs: 8_000, backoffMs: 6_000 };
const RESTARTS_MAX = 5;
const WINDOW_MS = 30_000;
const EMPTY_MAILBOX = { depth: 0n, capacity: 64n, dropped: 0n };

export class Trees {
  constructor(lab, cluster) {
    Object.assign(this, {
      lab,
      cluster,
      began: Date.now(),
      quarantined: new Map(),
      restarted: new Map(),
    });
  }

  get(name) {
    const now = Date.now() - this.began;
    const segments = this.cluster.segments.filter(({ owner }) => owner === name);
    const host = (segment) => 11 + this.cluster.segments.indexOf(segment);
    // prettier-ignore
    const segmentTasks = (each) => ['/', `/10.0.4.${host(each)}:502`, '/control', '/interlocks', '/alarms'].map((end) => `ownership/segments/${each.name}${end}`);
    const paths = [
      '/',
      ...TASKS_BEFORE_SEGMENTS,
      ...segments.flatMap(segmentTasks),
      ...TASKS_AFTER_SEGMENTS,
    ];
    return create(GetTreeResponseSchema, {
      tree: {
        node: name,
        nowMs: BigInt(now),
        children: paths.map((path) => this.child(name, path, now)),
      },
    });
  }

  child(node, at, now) {
    const isSupervisor = at.endsWith('/');
    const path = `node/${at}`.replace(/\/+$/, '');
    const restarts = this.restarted.get(`${node} ${path}`) ?? [];
    const child = {
      path,
      kind: isSupervisor ? ChildKind.SUPERVISOR : ChildKind.WORKER,
      strategy: !isSupervisor ? '' : at === 'ownership/' ? 'rest_for_one' : 'one_for_one',
      state: ChildState.RUNNING,
      sinceMs: BigInt(restarts.at(-1) ?? 0),
      restarts: BigInt(restarts.length),
      restartsInWindow: restarts.filter((each) => now - each < WINDOW_MS).length,
      restartsMax: RESTARTS_MAX,
      mailbox: path.endsWith(':502') ? EMPTY_MAILBOX : undefined,
    };
    const quarantine = this.quarantined.get(`${node} ${path}`);
    if (quarantine)
      return {
        ...child,
        state: ChildState.QUARANTINED,
        sinceMs: BigInt(quarantine.at),
        quarantine: quarantine.why,
      };
    return path.includes(`/${FAILING.segment}/`) && path.endsWith(':502') && !this.lab.isNormal
      ? { ...child, ...failing(now) }
      : child;
  }

  /** Returns a task's history: its last exit, and the log line for it. */
  task(node, path) {
    const { nowMs, children } = this.get(node).tree;
    const exits = children.flatMap((child) => (child.path === path && child.lastExit) || []);
    const log = exits.map(({ atMs, reason }) => ({
      timeUnixMs: BigInt(this.began) + atMs,
      level: 'WARN',
      path,
      text: reason,
    }));
    return { nowMs, exits, log, wakes: nowMs / 50n };
  }

  /** Applies a user's action to a task, and returns the task's new state. */
  control({ node, path, action, actor, reason }) {
    const now = Date.now() - this.began;
    const key = `${node} ${path}`;
    if (action === ChildAction.RESTART)
      this.restarted.set(key, [...(this.restarted.get(key) ?? []), now]);
    else if (action === ChildAction.QUARANTINE)
      this.quarantined.set(key, { at: now, why: `by ${actor}${reason && `: ${reason}`}` });
    else if (!this.quarantined.delete(key))
      return {
        code: 'LAB3019',
        message: `${path} is not quarantined`,
        remedy: 'Look at the tree.',
      };
    const child = this.get(node).tree.children.find((each) => each.path === path);
    return { child, nowMs: BigInt(now) };
  }
}

/** Returns the state of a task that cycles through starting, failing and backing off. */
function failing(now) {
  const round = Math.floor(now / FAILING.everyMs) + 1;
  const failedAt = (round - 1) * FAILING.everyMs;
  const isDown = now - failedAt < FAILING.backoffMs;
  return {
    state: isDown ? ChildState.BACKING_OFF : ChildState.STARTING,
    sinceMs: BigInt(isDown ? failedAt : failedAt + FAILING.backoffMs),
    retryAtMs: isDown ? BigInt(failedAt + FAILING.backoffMs) : undefined,
    restarts: BigInt(round),
    restartsInWindow: Math.min(round, Math.ceil(WINDOW_MS / FAILING.everyMs)),
    lastExit: {
      atMs: BigInt(failedAt),
      generation: BigInt(round),
      reason: 'panicked: index out of bounds: the len is 2 but the index is 7',
      location: 'drivers/src/modbus/decode.rs:41:17',
      abnormal: true,
    },
  };
}
