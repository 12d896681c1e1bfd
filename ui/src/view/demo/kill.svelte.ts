// A request that makes the demo kill or start a node, with its progress and its result.

import type { Outage } from '../../api/client';
import { Refusal } from '../../api/nodes';

export class DemoRequest {
  isPending = $state(false);
  /** The progress, the result or the error. Empty before the first request. */
  text = $state('');

  async run(progress: string, send: () => Promise<Outage | string>): Promise<void> {
    this.isPending = true;
    this.text = progress;
    try {
      const result = await send();
      this.text = typeof result === 'string' ? result : result.summary;
    } catch (error) {
      const isRefused = error instanceof Refusal;
      this.text = isRefused ? `Failed: ${String(error.body)}.` : 'The demo is not responding.';
    }
    this.isPending = false;
  }
}
