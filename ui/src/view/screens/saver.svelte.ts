// Saves a screen, and retries until a node accepts or refuses the request, or the deadline passes.
//
// A save that no node confirmed may still have been committed. Its request is retained, so that the
// user's next attempt has the same id.

import { Refusal } from '../../api/nodes';
import { DEADLINE_MS, type ErrorInfo } from '../../command/flow';
import { submitAndFollow } from '../../command/submit';
import type { SaveScreenRequest } from '../../gen/labkeeper/v1/screen_pb.js';
import { retryClockOf } from '../../state/operations.svelte';
import type { Timer } from '../../state/query.svelte';

const UNCONFIRMED: ErrorInfo = {
  code: '',
  message: 'No node has confirmed the save.',
  remedy: 'Your changes are still here. Try again when the site has a leader.',
};

export class Saver {
  isPending = $state.raw(false);
  error = $state.raw<ErrorInfo>();
  /** The request whose outcome is unknown. */
  unconfirmed = $state.raw<SaveScreenRequest>();

  constructor(
    private readonly send: (request: SaveScreenRequest) => Promise<void>,
    private readonly timer: Timer,
  ) {}

  /** Returns whether the request was saved. */
  async run(request: SaveScreenRequest): Promise<boolean> {
    [this.isPending, this.error, this.unconfirmed] = [true, undefined, request];
    let isSaved = false;
    const submit = async () => {
      try {
        await this.send(request);
      } catch (error) {
        if (error instanceof Refusal && error.status < 500) this.unconfirmed = undefined;
        throw error;
      }
      this.unconfirmed = undefined;
      return true;
    };
    await submitAndFollow(
      { deadlineMs: this.timer.siteMs() + DEADLINE_MS, submit, isFinished: () => true },
      retryClockOf(this.timer),
      {
        onResult: () => ([isSaved, this.error] = [true, undefined]),
        // A node's last error explains an unconfirmed save better than the timeout does.
        onError: (error, isFinished) => {
          if (!isFinished || !this.unconfirmed) this.error = error;
          else
            this.error = {
              ...UNCONFIRMED,
              message: `${UNCONFIRMED.message} ${this.error?.code ? this.error.message : ''}`,
            };
        },
      },
    );
    this.isPending = false;
    return isSaved;
  }
}
