// Groups and describes takeovers: which segments left a node together, why, and how long each step
// took. This module does no I/O.

import { formatInteger } from '../../format/number';
import {
  GrantCause,
  type NodeStatus,
  type TakeoverStatus,
} from '../../gen/labkeeper/v1/cluster_pb.js';

/** Number of groups to show. This covers a node's last failure, its return, and one more group. */
const GROUPS_MAX = 3;
/**
 * Takeovers that start within this time form a group, in ms. A lost node's segments move at once,
 * and a drained node's one by one.
 */
const GROUP_MS = 5_000;

/** Segments that left one node together, and why. */
export interface Move {
  from: string;
  cause: GrantCause;
  /** When the first of them lost its owner (UTC, ms). */
  beganMs: number;
  takeovers: readonly TakeoverStatus[];
}

/** The text for each cause of a change of owner. `from` is the former owner. */
const CAUSES: Record<GrantCause, (from: string) => string> = {
  [GrantCause.UNSPECIFIED]: (from) => `${from} left it for an unknown reason`,
  [GrantCause.FIRST]: () => 'first owner',
  [GrantCause.SESSION_EXPIRED]: (from) => `${from} was lost`,
  [GrantCause.SESSION_ENDED]: (from) => `${from} stopped as planned`,
  [GrantCause.RESTARTED]: (from) => `${from} restarted`,
  [GrantCause.DRAINED]: (from) => `${from} was drained`,
  [GrantCause.HOME_RETURN]: (from) => `${from} returned it to its home node`,
  [GrantCause.REACH]: (from) => `${from} reached fewer devices`,
  [GrantCause.SITE_CHANGED]: (from) => `${from} lost it to a site change`,
  [GrantCause.NODE_REMOVED]: (from) => `${from} was removed`,
  [GrantCause.RELEASED]: (from) => `${from} released it`,
  [GrantCause.STALLED]: (from) => `${from} was stalled`,
};

export function describeCause(cause: GrantCause, from: string): string {
  return (CAUSES[cause] ?? CAUSES[GrantCause.UNSPECIFIED])(from || 'its owner');
}

/** Returns the latest groups, newest first. A segment's first grant is not a takeover. */
export function movesOf(takeovers: readonly TakeoverStatus[]): readonly Move[] {
  const moves: Move[] = [];
  for (const takeover of takeovers.filter(({ from }) => from !== '')) {
    const beganMs = Number(takeover.beganUnixMs);
    // If several nodes are lost at once, their takeovers are interleaved.
    const at = moves.findIndex(
      (move) =>
        move.from === takeover.from &&
        move.cause === takeover.cause &&
        move.beganMs - beganMs < GROUP_MS,
    );
    const move = moves[at];
    if (move)
      moves[at] = {
        ...move,
        beganMs: Math.min(move.beganMs, beganMs),
        takeovers: [...move.takeovers, takeover],
      };
    else moves.push({ from: takeover.from, cause: takeover.cause, beganMs, takeovers: [takeover] });
  }
  return moves.slice(0, GROUPS_MAX);
}

/** Describes the time until the group's last segment was controlled again. */
export function describeControlGap({ takeovers }: Pick<Move, 'takeovers'>): string {
  const gaps = takeovers.map(({ enabledMs }) => enabledMs);
  const known = gaps.filter((gap) => gap !== undefined);
  return known.length < gaps.length
    ? 'in progress'
    : `controlled again after ${formatMs(known.reduce((a, b) => (a > b ? a : b), 0n))}`;
}

/**
 * The tolerated clock skew. An election can start within milliseconds of the last renewal, by
 * another node's clock.
 */
const SKEW_MS = 1_000;

/**
 * Describes the election that the group waited for, timed from the group's start. Empty if there
 * was none, or its winner does not report it.
 */
export function describeElection(
  { beganMs, takeovers }: Move,
  nodes: readonly NodeStatus[],
): string {
  const after = (unixMs: bigint) => formatMs(unixMs > beganMs ? unixMs - BigInt(beganMs) : 0n);
  for (const { name, election } of nodes) {
    if (!election || election.calledUnixMs < beganMs - SKEW_MS) continue;
    const { term, calledUnixMs, wonUnixMs } = election;
    if (takeovers.some(({ beganUnixMs, assignedMs }) => wonUnixMs <= beganUnixMs + assignedMs))
      return `${name} called an election after ${after(calledUnixMs)}, and led term ${term} after ${after(wonUnixMs)}.`;
  }
  return '';
}

/** Formats a step's time. A dash means that it was not reached or not reported. */
export function formatMs(ms: bigint | undefined): string {
  return ms === undefined ? '–' : `${formatInteger(ms)} ms`;
}
