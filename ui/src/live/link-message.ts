// Extracts the fields that `Link` needs from a decoded message.

import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import type { LinkMessage } from './link';

/**
 * Returns undefined for message kinds that do not affect the link, or that this version does not
 * know.
 */
export function toLinkMessage({ kind }: LiveResponse): LinkMessage | undefined {
  switch (kind.case) {
    case 'welcome': {
      const { node, isLeader, leader, relays, term, peers } = kind.value;
      return { kind: 'welcome', node, isLeader, leader, relays, term: Number(term), peers };
    }
    case 'snapshot':
    case 'changes':
    case 'frame':
      return { kind: 'data', term: Number(kind.value.term) };
    case 'command':
    case 'cluster':
    case 'alarms':
    case 'audit':
      return { kind: 'event' };
    case 'heartbeat':
      return { kind: 'heartbeat' };
    case 'refused':
    case undefined:
      return undefined;
  }
}
