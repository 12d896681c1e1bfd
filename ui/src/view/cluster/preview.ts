// Describes the effect of draining or undraining a node, transferring leadership, removing a node
// or raising the feature level. This module does no I/O.

import { formatSpan } from '../../format/time';
import {
  type GetClusterStatusResponse,
  GrantCause,
  NodeRole,
  type SegmentStatus,
} from '../../gen/labkeeper/v1/cluster_pb.js';

export type ClusterOp = 'drain' | 'undrain' | 'lead' | 'remove' | 'raise';

export interface Preview {
  sentences: readonly string[];
  /** Whether the site will accept it. */
  canConfirm: boolean;
}

/**
 * Causes of handovers that did not wait for a lease to expire. Their durations predict the next
 * one.
 */
const PLANNED: readonly GrantCause[] = [
  GrantCause.DRAINED,
  GrantCause.SESSION_ENDED,
  GrantCause.HOME_RETURN,
];

const andList = new Intl.ListFormat('en-GB', { type: 'conjunction' });
const orList = new Intl.ListFormat('en-GB', { type: 'disjunction' });

export function titleOf(op: ClusterOp, node: string): string {
  return {
    drain: `Drain ${node}`,
    undrain: `Undrain ${node}`,
    lead: `Make ${node} leader`,
    remove: `Remove ${node}`,
    raise: 'Raise the site’s feature level',
  }[op];
}

/** Previews an operation. `cluster` must include the placement candidates of each segment. */
export function previewOperation(
  op: ClusterOp,
  name: string,
  cluster: GetClusterStatusResponse,
): Preview {
  if (op === 'drain') return previewDrain(name, cluster);
  if (op === 'remove') return previewRemoval(name, cluster);
  if (op === 'raise') return previewLevelRaise(cluster);
  if (op === 'lead')
    return {
      sentences: [
        `${name} becomes the leader. Segment owners do not change, and this page follows.`,
      ],
      canConfirm: true,
    };
  const returning = cluster.segments.filter(({ home, owner }) => home === name && owner !== name);
  const returnNote =
    returning.length > 0
      ? `${namesOf(returning)} ${returnVerb(returning)} home, ${expectedGap(cluster)}.`
      : 'No segment needs to return to it.';
  return { sentences: [`${name} may own segments again.`, returnNote], canConfirm: true };
}

function previewRemoval(name: string, { nodes, segments }: GetClusterStatusResponse): Preview {
  const owned = segments.filter(({ owner }) => owner === name);
  if (owned.length > 0)
    return { sentences: [`${name} owns ${namesOf(owned)}: drain it first.`], canConfirm: false };
  const remaining = nodes.filter((node) => node.name !== name);
  const unreachable = remaining
    .filter(({ role }) => role === NodeRole.UNREACHABLE)
    .map((node) => node.name);
  if (unreachable.length * 2 >= remaining.length)
    return {
      sentences: [
        `Too few responding nodes would remain: first start or remove ${andList.format(unreachable)}.`,
      ],
      canConfirm: false,
    };
  const warning =
    remaining.length < 3
      ? ['With fewer than three nodes, the site stops when its leader is lost.']
      : [];
  return {
    sentences: [
      `${name} leaves the site permanently. It can rejoin only as a new node.`,
      ...warning,
    ],
    canConfirm: true,
  };
}

function previewLevelRaise({ nodes, newestLevel }: GetClusterStatusResponse): Preview {
  const outdated = nodes.filter(({ level }) => level < newestLevel).map(({ name }) => name);
  if (outdated.length > 0)
    return {
      sentences: [`First start or upgrade ${andList.format(outdated)}.`],
      canConfirm: false,
    };
  return {
    sentences: [
      `The site moves to feature level ${newestLevel} permanently: older versions then refuse the nodes’ data.`,
    ],
    canConfirm: true,
  };
}

function previewDrain(name: string, cluster: GetClusterStatusResponse): Preview {
  const owned = cluster.segments.filter(({ owner }) => owner === name);
  const successors = (segment: SegmentStatus) =>
    (segment.placement?.candidates ?? [])
      .filter(({ node, eligible }) => eligible && node !== name)
      .map(({ node }) => node);
  const stuck = owned.filter((segment) => successors(segment).length === 0);
  if (stuck.length > 0) {
    const rejectionReasons = (segment: SegmentStatus) =>
      (segment.placement?.candidates ?? [])
        .flatMap((candidate) =>
          candidate.node === name ? [] : [`${candidate.node} ${candidate.why}`],
        )
        .join(', ');
    const reasons = stuck.map(
      (segment) => `${segment.name} (${rejectionReasons(segment) || 'there is no other node'})`,
    );
    return {
      sentences: [`No other node can control ${andList.format(reasons)}.`],
      canConfirm: false,
    };
  }
  const successorNames = (segment: SegmentStatus) => orList.format(successors(segment));
  const moves = [...new Set(owned.map(successorNames))].map((to) => {
    const movedTogether = owned.filter((segment) => successorNames(segment) === to);
    return `${namesOf(movedTogether)} ${movedTogether.length > 1 ? 'move' : 'moves'} to ${to}, ${expectedGap(cluster)}.`;
  });
  const interruptions = owned.flatMap((segment) =>
    segment.handoverInterrupts.map((work) => `The handover of ${segment.name} interrupts ${work}.`),
  );
  const leaderNote =
    cluster.leader === name
      ? ['It remains the leader. Transfer leadership before you switch it off.']
      : [];
  const sentences = [
    ...(moves.length > 0 ? moves : ['It owns no segments.']),
    ...interruptions,
    'It gets no segments until it is undrained.',
    ...leaderNote,
  ];
  return { sentences, canConfirm: true };
}

const namesOf = (segments: readonly SegmentStatus[]) =>
  andList.format(segments.map(({ name }) => name));
const returnVerb = (segments: readonly SegmentStatus[]) =>
  segments.length > 1 ? 'return' : 'returns';

/** Describes each segment's expected gap in control, based on recent handovers. */
function expectedGap({ takeovers }: GetClusterStatusResponse): string {
  const durations = takeovers.flatMap(({ cause, enabledMs }) =>
    enabledMs !== undefined && PLANNED.includes(cause) ? [Number(enabledMs)] : [],
  );
  return durations.length > 0
    ? `about ${formatSpan(Math.max(...durations))} each`
    : 'with a brief gap in control';
}
