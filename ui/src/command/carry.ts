// Carries a confirmed deed through: hands it to any node, then asks what became of it until that is known.
//
//   hand over --answer--> follow --final state--> over
//       |  ^                |  ^
//       |  +- no answer     |  +- no answer: ask again, for ever
//       |     before the    |
//       |     deadline      +-- no node knows it: before the deadline hand over again, after it: it never arrived
//       +-- refused, or handed over without an id: over
//
// The same id goes out each time, so nothing is done twice, also when the first answer was lost. After the deadline nothing is handed over any
// more: no owner would begin a command, and whoever clicked on something else has not waited for it.

import { errorOf } from '../api/client';
import { Refusal } from '../api/nodes';
import { DEADLINE_MS, type Trouble } from './deed';

/** Pauses between attempts that nobody answered, in ms: they double, so that a dead site is asked every five seconds. */
const PAUSE_MS_MIN = 300;
const PAUSE_MS_MAX = 5_000;
/** How long after the deadline a command may still come to light, in ms: a node that held it answers within its own wait. */
const LATE_MS = DEADLINE_MS / 2;

/** A deed under an id of its own, as nodes take it. */
export interface Errand<Answer> {
  /** UTC at the site, ms. */
  deadlineMs: number;
  handOver(): Promise<Answer | undefined>;
  /** Whether it has no id: then it is handed over once, and a lost answer is for a person to judge. */
  isOnce?: boolean;
  /** What became of it; undefined if no node has heard of it. Left out where the first answer is the last. */
  follow?(): Promise<Answer | undefined>;
  isOver(answer: Answer): boolean;
}

/** What carrying needs. */
export interface Carrier {
  /** UTC at the site, ms. */
  siteMs(): number;
  pause(ms: number): Promise<void>;
}

/** What comes of it, bit by bit. */
export interface Report<Answer> {
  answer(answer: Answer): void;
  trouble(trouble: Trouble, over: boolean): void;
}

const NEVER_ARRIVED: Trouble = {
  code: '',
  message: 'No node has heard of this command, and its deadline has passed: nothing was driven.',
  remedy: 'Set it again.',
};
const NOT_TOLD: Trouble = {
  code: '',
  message: 'No node has said whether this was done.',
  remedy: 'Look how it stands, then decide again.',
};

/** Returns when nothing more will be learnt. */
export async function carryThrough<Answer>(errand: Errand<Answer>, carrier: Carrier, report: Report<Answer>): Promise<void> {
  const { deadlineMs } = errand;
  let pauseMs = PAUSE_MS_MIN;
  let handedOver = false;
  for (;;) {
    const inTime = carrier.siteMs() < deadlineMs;
    if (!inTime && !errand.follow) return report.trouble(NOT_TOLD, true);
    try {
      const answer: Answer | undefined = errand.follow && (handedOver || !inTime) ? await errand.follow() : await errand.handOver();
      handedOver = answer !== undefined;
      if (answer !== undefined) report.answer(answer);
      if (answer !== undefined && errand.isOver(answer)) return;
      if (answer === undefined && carrier.siteMs() >= deadlineMs + LATE_MS) return report.trouble(NEVER_ARRIVED, true);
      // An answer that came at once, with nothing final in it, must not become a loop without a pause.
      pauseMs = PAUSE_MS_MIN;
    } catch (error) {
      // A session that ends takes nothing back: what was handed over is followed again after the next login.
      const isRefused = error instanceof Refusal && error.status < 500 && !(handedOver && error.status === 401);
      const over = errand.isOnce === true || isRefused;
      report.trouble(errorOf(error), over);
      if (over) return;
      pauseMs = Math.min(PAUSE_MS_MAX, pauseMs * 2);
    }
    await carrier.pause(pauseMs);
  }
}
