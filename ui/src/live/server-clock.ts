// Estimates the site's time, because the browser's clock may be minutes off.
//
// A message carries the sender's time but arrives after an unknown delay, so `remote - local` is
// the true offset minus that delay. The largest recent difference is therefore the best estimate. A
// window lets the estimate follow a clock that drifts or is set.

/** How long a sample is used, in ms. At 100 ppm of drift, the error is at most 3 ms. */
const WINDOW_MS = 30_000;

export class ServerClock {
  private best: { offsetMs: number; at: number } | undefined;
  private next: { offsetMs: number; at: number } | undefined;

  /**
   * Adds a sample: the site's clock was at least `remoteMs` at local time `localMs` (both UTC, ms
   * since 1970).
   */
  observe(remoteMs: number, localMs: number): void {
    const sample = { offsetMs: remoteMs - localMs, at: localMs };
    if (!this.best || sample.offsetMs >= this.best.offsetMs) {
      this.best = sample;
      this.next = undefined;
      return;
    }
    if (!this.next || sample.offsetMs >= this.next.offsetMs) this.next = sample;
    // `at` may also lie ahead of a local clock that was set back.
    if (Math.abs(localMs - this.best.at) > WINDOW_MS) {
      this.best = this.next;
      this.next = undefined;
    }
  }

  /** Discards all samples. Call when another node starts sending. */
  reset(): void {
    this.best = undefined;
    this.next = undefined;
  }

  /** Returns the site's time (UTC, ms since 1970), or the local time if there is no sample yet. */
  now(localMs: number): number {
    return localMs + (this.best?.offsetMs ?? 0);
  }
}
