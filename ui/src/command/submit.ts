// Submits a confirmed operation to any node, then polls for its outcome until that is known.
//
//    submit --response--> follow --final state--> done
//       |  ^                |  ^
//       |  +- no response   |  +- no response: retry without limit
//       |     before the    |
//       |     deadline      +-- unknown to all nodes: resubmit before the deadline; after it, the request never arrived
//       +-- refused, or submitted without an id: done
//
// Every attempt uses the same id, so the operation is idempotent even if a response is lost.
// Nothing is submitted after the deadline: no owner would start the command, and the user has
// stopped waiting for other kinds of operation.

import { describeError } from '../api/client';
import { Refusal } from '../api/nodes';
import { DEADLINE_MS, type ErrorInfo } from './flow';

/**
 * Backoff between unanswered attempts, in ms. It doubles, so a dead site is polled every five
 * seconds.
 */
const PAUSE_MS_MIN = 300;
const PAUSE_MS_MAX = 5_000;
/**
 * How long after the deadline a command can still appear, in ms. A node that held it responds
 * within its own timeout.
 */
const GRACE_MS = DEADLINE_MS / 2;

/** An operation with its own request id. */
export interface Submission<Result> {
  /** UTC at the site, ms. */
  deadlineMs: number;
  submit(): Promise<Result | undefined>;
  /**
   * Set if the request has no id. It is then submitted once, and the user decides what to do if the
   * response is lost.
   */
  noRetry?: boolean;
  /**
   * Fetches the outcome, or undefined if no node knows the request. Omitted if the first response
   * is final.
   */
  follow?(): Promise<Result | undefined>;
  isFinished(result: Result): boolean;
}

/** The time source for retries. */
export interface RetryClock {
  /** UTC at the site, ms. */
  siteMs(): number;
  pause(ms: number): Promise<void>;
}

/** Receives responses and errors as they occur. */
export interface SubmitListener<Result> {
  onResult(result: Result): void;
  onError(error: ErrorInfo, finished: boolean): void;
}

export const NOT_SENT: ErrorInfo = {
  code: '',
  message: 'Not sent: the site had no leader.',
  remedy: 'Try again when it has one.',
};
const NEVER_ARRIVED: ErrorInfo = {
  code: '',
  message: 'No node received this command before its deadline. Nothing was written.',
  remedy: 'Set it again.',
};
const OUTCOME_UNKNOWN: ErrorInfo = {
  code: '',
  message: 'No node has confirmed the outcome.',
  remedy: 'Check the current state before you retry.',
};

/** Submits and follows an operation. Resolves when no more updates will come. */
export async function submitAndFollow<Result>(
  submission: Submission<Result>,
  clock: RetryClock,
  listener: SubmitListener<Result>,
): Promise<void> {
  const { deadlineMs } = submission;
  let pauseMs = PAUSE_MS_MIN;
  let isSubmitted = false;
  for (;;) {
    const inTime = clock.siteMs() < deadlineMs;
    if (!inTime && !submission.follow) return listener.onError(OUTCOME_UNKNOWN, true);
    try {
      const result: Result | undefined =
        submission.follow && (isSubmitted || !inTime)
          ? await submission.follow()
          : await submission.submit();
      isSubmitted = result !== undefined;
      if (result !== undefined) listener.onResult(result);
      if (result !== undefined && submission.isFinished(result)) return;
      if (result === undefined && clock.siteMs() >= deadlineMs + GRACE_MS)
        return listener.onError(NEVER_ARRIVED, true);
      // Pause even after a response, so that immediate non-final responses do not cause a busy
      // loop.
      pauseMs = PAUSE_MS_MIN;
    } catch (error) {
      // An expired login does not undo a submitted operation. Following continues after the next
      // login.
      const isRefused =
        error instanceof Refusal && error.status < 500 && !(isSubmitted && error.status === 401);
      const finished = submission.noRetry === true || isRefused;
      listener.onError(describeError(error), finished);
      if (finished) return;
      pauseMs = Math.min(PAUSE_MS_MAX, pauseMs * 2);
    }
    await clock.pause(pauseMs);
  }
}
