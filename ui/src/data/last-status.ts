// Remembers each node's last status, because the cluster status has no details for an unreachable
// node. This module does no I/O.

import { NodeRole, type NodeStatus } from '../gen/labkeeper/v1/cluster_pb.js';

export interface LastStatus {
  status: NodeStatus;
  /** When it was received, in site time (UTC, ms). */
  ms: number;
}

/**
 * Returns the status of each node by name: the new one if the node is reachable, otherwise the
 * previous one.
 */
export function updateLastStatus(
  before: ReadonlyMap<string, LastStatus>,
  nodes: readonly NodeStatus[],
  ms: number,
): ReadonlyMap<string, LastStatus> {
  return new Map(
    nodes.flatMap((status) => {
      const last = status.role === NodeRole.UNREACHABLE ? before.get(status.name) : { status, ms };
      return last ? [[status.name, last]] : [];
    }),
  );
}
