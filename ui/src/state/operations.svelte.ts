// Tracks operations other than commands, such as pausing a ramp, taking control or confirming a
// hold. Each is pending until a node accepts or refuses it. Its effect is shown only when the site
// reports it.

import { submitAndFollow } from '../command/submit';
import { DEADLINE_MS, type ErrorInfo } from '../command/flow';
import { uuidV7 } from '../command/uuid';
import type { Timer } from './query.svelte';

export interface OperationState {
  isPending: boolean;
  /** Why it failed, or why it is still pending. */
  error?: ErrorInfo;
}

export class Operations {
  /** Operations by name (action and target). Successful ones are removed. */
  all = $state.raw<ReadonlyMap<string, OperationState>>(new Map());

  constructor(private readonly timer: Timer) {}

  /**
   * Runs an operation once, and returns whether it succeeded. A second call while it is pending is
   * ignored, and all retries use the same id. With `noRetry`, for requests without an id, there is
   * only one attempt.
   */
  async run<Result>(
    name: string,
    send: (id: string) => Promise<Result>,
    noRetry = false,
  ): Promise<boolean> {
    if (this.all.get(name)?.isPending) return false;
    const siteMs = this.timer.siteMs();
    const id = uuidV7(siteMs);
    let isDone = false;
    this.set(name, { isPending: true });
    // Wrap the result, because `send` may resolve to undefined although the request was accepted.
    const submit = async () => ({ response: await send(id) });
    const submission = {
      deadlineMs: siteMs + DEADLINE_MS,
      submit,
      noRetry,
      isFinished: () => true,
    };
    await submitAndFollow(submission, retryClockOf(this.timer), {
      onResult: () => {
        isDone = true;
        this.set(name, undefined);
      },
      onError: (error, finished) => this.set(name, { isPending: !finished, error }),
    });
    return isDone;
  }

  private set(name: string, op: OperationState | undefined): void {
    const all = new Map(this.all);
    if (op) all.set(name, op);
    else all.delete(name);
    this.all = all;
  }
}

/** Adapts the UI's timer for `submitAndFollow`. */
export function retryClockOf(timer: Timer) {
  return {
    siteMs: timer.siteMs,
    pause: (ms: number) => new Promise<void>((resolve) => timer.after(ms, resolve)),
  };
}
