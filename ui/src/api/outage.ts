// The calls for the work that waits after an outage.

import {
  ListSuspendedWorkResponseSchema,
  ResolveWorkRequestSchema,
  ResolveWorkResponseSchema,
} from '../gen/labkeeper/v1/outage_pb.js';
import type { Client } from './client';

/** How long a node may wait for the leader and for the owners of the tags, in ms. */
const READ_MS_MAX = 2_000;

export const outageApi = (client: Client) => ({
  list: () =>
    client.call(ListSuspendedWorkResponseSchema, {
      method: 'GET',
      path: 'api/v1/outage',
      waitMs: READ_MS_MAX,
    }),

  resolve: (
    decision: 'resume' | 'end',
    request: { id: string; name: string; actor: string; reason: string },
  ) =>
    client.post(
      ResolveWorkRequestSchema,
      ResolveWorkResponseSchema,
      `api/v1/outage/${decision}`,
      request,
    ),
});
