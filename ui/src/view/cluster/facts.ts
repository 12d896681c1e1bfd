// A node in a few lines: what it does, how it stands, and what it is. Of one that does not answer, what was known last, and said to be that. Pure.

import type { Known } from '../../data/known';
import { formatInteger } from '../../format/number';
import { formatAge, formatClock } from '../../format/time';
import { NodeRole, type NodeStatus } from '../../gen/labkeeper/v1/cluster_pb.js';

export interface Facts {
  role: string;
  standing: string;
  more: string;
}

/** A node tells where it is up to half a second late, and a busy site writes some hundred entries in that time: below that nothing lags. */
const LAG_MIN = 100n;

const ROLES: Record<NodeRole, string> = {
  [NodeRole.UNSPECIFIED]: 'Role not known',
  [NodeRole.LEADER]: 'Leader',
  [NodeRole.FOLLOWER]: 'Follower',
  [NodeRole.LEARNER]: 'Learner, has no vote',
  [NodeRole.CANDIDATE]: 'Asks for votes',
  [NodeRole.UNREACHABLE]: 'Does not answer',
};

/** `leading` is how far the leader is; 0 if there is none. */
export function factsOf(node: NodeStatus, { term, leading }: { term: bigint; leading: bigint }): Facts {
  const behind = leading - node.appliedIndex;
  const entry = `entry ${formatInteger(node.appliedIndex)}`;
  const standing = node.role === NodeRole.LEADER ? `term ${term}, ${entry}` : `${entry}, ${lagOf(leading, behind)}`;
  const trip = node.roundTripMs === undefined ? '' : `, round trip ${figureOf(node.roundTripMs)} ms`;
  return {
    role: roleOf(node),
    standing: standing + trip,
    more: [`${formatInteger(node.samplesPerS)} samples/s`, ...selfOf(node)].join(', '),
  };
}

/** Its clock against the others', and its disk, as far as it tells them. */
export function machineOf({ clockAheadMs, disk }: NodeStatus): string {
  const clock = clockAheadMs === undefined ? [] : [`clock ${offsetOf(clockAheadMs)}`];
  const room = disk ? [`${figureOf(Number(disk.freeBytes) / 1e9)} of ${figureOf(Number(disk.totalBytes) / 1e9)} GB free`] : [];
  return [...clock, ...room].join(', ');
}

/** Of a node that nobody hears, or of which nobody tells. */
export function lastFactsOf(node: NodeStatus, known: Known | undefined): Facts {
  const heardMs = Math.max(known?.ms ?? 0, Number(node.session?.renewedUnixMs ?? 0n));
  const then = known ? [`entry ${formatInteger(known.status.appliedIndex)}`, ...selfOf(known.status)] : [];
  return {
    role: roleOf(node),
    standing: heardMs > 0 ? `last heard ${formatClock(heardMs)}` : 'not heard since this page is open',
    more: then.length > 0 ? `then ${then.join(', ')}` : '',
  };
}

export function roleOf({ role }: NodeStatus): string {
  return ROLES[role] ?? ROLES[NodeRole.UNSPECIFIED];
}

function lagOf(leading: bigint, behind: bigint): string {
  if (leading === 0n) return 'no leader to compare with';
  return behind < LAG_MIN ? 'no lag' : `${formatInteger(behind)} behind`;
}

function selfOf({ version, uptimeMs }: NodeStatus): string[] {
  return [version, uptimeMs > 0n ? `up ${formatAge(Number(uptimeMs))}` : ''].filter((each) => each !== '');
}

function offsetOf(aheadMs: number): string {
  const ms = Math.abs(aheadMs);
  return ms < 1
    ? 'within 1 ms'
    : `${ms < 10_000 ? `${formatInteger(Math.round(ms))} ms` : formatAge(ms)} ${aheadMs > 0 ? 'ahead' : 'behind'}`;
}

function figureOf(value: number): string {
  return value < 10 ? value.toFixed(1) : formatInteger(Math.round(value));
}
