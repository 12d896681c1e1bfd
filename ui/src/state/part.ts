// The interface of the state parts, each of which handles the leader's messages.

import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';

export interface StatePart {
  /**
   * Called when a stream starts, from a new leader or the same one. Per-stream counters restart.
   */
  onStreamStart?(): void;
  handle(message: LiveResponse): void;
}
