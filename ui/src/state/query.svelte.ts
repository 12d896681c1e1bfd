// A reactive HTTP query. It retries until it has a result, and keeps the stale result while
// requests fail.
//
//   start --> fetching --response--> done, or fetched again after `everyMs`
//               ^  \
//               |   failure: sets `error` and keeps the previous `data`
//               +---- RETRY_MS ----+

import { untrack } from 'svelte';
import { describeError } from '../api/client';

/**
 * Delay after a failed attempt, in ms. A restarting node is back after two delays, and polling a
 * dead site stays cheap.
 */
export const RETRY_MS = 2_000;

/** The time source of a query. */
export interface Timer {
  after(ms: number, run: () => void): () => void;
  /** UTC at the site, ms. */
  siteMs(): number;
}

export class Query<T> {
  /** The latest result. Undefined before the first. */
  data = $state.raw<T>();
  /** When the result arrived, in site time (UTC, ms). */
  fetchedMs = $state.raw(0);
  /** The error of the latest attempt. Empty if it succeeded. */
  error = $state.raw('');

  private generation = 0;
  private cancelPause = () => {};

  /** Without `everyMs`, the query stops after the first result. */
  constructor(
    private readonly fetchData: () => Promise<T>,
    private readonly timer: Timer,
    private readonly everyMs?: number,
    private readonly onResult?: () => void,
  ) {}

  /**
   * Fetches at once and ignores responses to earlier requests. Returns a function that stops the
   * query.
   */
  start = (): (() => void) => {
    this.stop();
    // State that is read while fetching, such as the current leader, must not become a dependency
    // of the calling effect.
    void untrack(() => this.attempt(this.generation));
    return this.stop;
  };

  private stop = (): void => {
    this.generation += 1;
    this.cancelPause();
  };

  private async attempt(generation: number): Promise<void> {
    let pauseMs = this.everyMs;
    try {
      const data = await this.fetchData();
      if (generation !== this.generation) return;
      [this.data, this.fetchedMs, this.error] = [data, this.timer.siteMs(), ''];
      this.onResult?.();
    } catch (error) {
      if (generation !== this.generation) return;
      this.error = describeError(error).message;
      pauseMs = RETRY_MS;
    }
    if (pauseMs !== undefined)
      this.cancelPause = this.timer.after(pauseMs, () => void this.attempt(generation));
  }
}
