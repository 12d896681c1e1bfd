// Treats a leader without a quorum as lost. Such a node still reports that it leads, but it cannot
// commit anything. This module does no I/O.

import { type GetClusterStatusResponse, NodeRole } from '../gen/labkeeper/v1/cluster_pb.js';
import { ELECTION_MS_MAX, type LinkView } from './link-view';

/**
 * Marks the link as lost if its leader has had no majority for longer than an election takes.
 * `nowMs` is site time (UTC).
 */
export function withMajority(
  view: LinkView,
  cluster: GetClusterStatusResponse | undefined,
  nowMs: number,
): LinkView {
  if (view.phase !== 'live' || cluster?.answeredBy !== view.node) return view;
  const { nodes, voters } = cluster;
  const responding = nodes.filter(
    ({ name, role }) => voters.includes(name) && role !== NodeRole.UNREACHABLE,
  );
  if (responding.length * 2 > voters.length) return view;
  // The leader renews its session through the log, so the last renewal is the last time that it had
  // a majority.
  const lastRenewalMs = Number(
    nodes.find(({ name }) => name === view.node)?.session?.renewedUnixMs ?? 0n,
  );
  const sinceMs = nowMs - lastRenewalMs;
  return lastRenewalMs > 0 && sinceMs > ELECTION_MS_MAX
    ? { ...view, phase: 'lost', sinceMs }
    : view;
}
