// Summarizes a node in a few lines: role, progress and details. An unreachable node shows its last
// known status. This module does no I/O.

import type { LastStatus } from '../../data/last-status';
import { formatInteger } from '../../format/number';
import { formatAge, formatClock } from '../../format/time';
import { NodeRole, type NodeStatus } from '../../gen/labkeeper/v1/cluster_pb.js';

export interface NodeSummary {
  role: string;
  progress: string;
  more: string;
}

/**
 * Smaller lags are not reported. A node's status is up to half a second old, and a busy site writes
 * some hundred entries in that time.
 */
const LAG_MIN = 100n;

const ROLES: Record<NodeRole, string> = {
  [NodeRole.UNSPECIFIED]: 'Role unknown',
  [NodeRole.LEADER]: 'Leader',
  [NodeRole.FOLLOWER]: 'Follower',
  [NodeRole.LEARNER]: 'Learner (non-voting)',
  [NodeRole.CANDIDATE]: 'Candidate',
  [NodeRole.UNREACHABLE]: 'Not responding',
};

/**
 * Summarizes a responding node. `leaderIndex` is the leader's applied index, or 0 if there is no
 * leader.
 */
export function summarizeNode(
  node: NodeStatus,
  { term, leaderIndex }: { term: bigint; leaderIndex: bigint },
  hasInternals = true,
): NodeSummary {
  const behind = leaderIndex - node.appliedIndex;
  const entry = `entry ${formatInteger(node.appliedIndex)}`;
  const isLeader = node.role === NodeRole.LEADER;
  const progress = [
    hasInternals && (isLeader ? `term ${term}, ${entry}` : entry),
    !isLeader && describeLag(leaderIndex, behind),
    node.roundTripMs !== undefined && `round trip ${formatCompact(node.roundTripMs)} ms`,
  ];
  return {
    role: roleOf(node),
    progress: progress.filter(Boolean).join(', '),
    more: [`${formatInteger(node.samplesPerS)} samples/s`, ...versionAndUptime(node)].join(', '),
  };
}

/** Describes the node's clock offset and disk space, if it reports them. */
export function describeHost({ clockAheadMs, disk }: NodeStatus): string {
  const clock = clockAheadMs === undefined ? [] : [`clock ${describeOffset(clockAheadMs)}`];
  const space = disk
    ? [
        `${formatCompact(Number(disk.freeBytes) / 1e9)} of ${formatCompact(Number(disk.totalBytes) / 1e9)} GB free`,
      ]
    : [];
  return [...clock, ...space].join(', ');
}

/** Summarizes a node that is unreachable, or whose status is stale. */
export function summarizeLastStatus(
  node: NodeStatus,
  last: LastStatus | undefined,
  hasInternals = true,
): NodeSummary {
  const seenMs = Math.max(last?.ms ?? 0, Number(node.session?.renewedUnixMs ?? 0n));
  const lastKnown = last
    ? [
        ...(hasInternals ? [`entry ${formatInteger(last.status.appliedIndex)}`] : []),
        ...versionAndUptime(last.status),
      ]
    : [];
  return {
    role: roleOf(node),
    progress:
      seenMs > 0 ? `last seen ${formatClock(seenMs)}` : 'not seen since this page was opened',
    more: lastKnown.length > 0 ? `then ${lastKnown.join(', ')}` : '',
  };
}

export function roleOf({ role }: NodeStatus): string {
  return ROLES[role] ?? ROLES[NodeRole.UNSPECIFIED];
}

function describeLag(leaderIndex: bigint, behind: bigint): string {
  if (leaderIndex === 0n) return 'no leader to compare with';
  return behind < LAG_MIN ? 'no lag' : `${formatInteger(behind)} behind`;
}

function versionAndUptime({ version, uptimeMs }: NodeStatus): string[] {
  return [version, uptimeMs > 0n ? `up ${formatAge(Number(uptimeMs))}` : ''].filter(
    (each) => each !== '',
  );
}

function describeOffset(aheadMs: number): string {
  const ms = Math.abs(aheadMs);
  return ms < 1
    ? 'within 1 ms'
    : `${ms < 10_000 ? `${formatInteger(Math.round(ms))} ms` : formatAge(ms)} ${aheadMs > 0 ? 'ahead' : 'behind'}`;
}

function formatCompact(value: number): string {
  return value < 10 ? value.toFixed(1) : formatInteger(Math.round(value));
}
