// Measures the rate of tag updates when the link is too slow for all changes. This module does no
// I/O.
//
// A node sends each tag's latest value whenever the link has room, and counts the samples that it
// skipped. Any link skips some if devices are polled faster than the UI is updated. A link is slow
// if most samples are skipped and updates are infrequent.

/**
 * Measurement window, in ms. It covers several updates even on a link that carries only one update
 * a second.
 */
const WINDOW_MS = 3_000;
/** The UI subscribes at 10 Hz. Half of that still looks immediate. */
const HZ_MIN = 5;

interface Arrival {
  at: number;
  samples: number;
  skipped: number;
}

export class Pace {
  private arrivals: Arrival[] = [];

  /** Records a message. `skipped` is the total since the socket opened, and `now` is in ms. */
  record(now: number, samples: number, skipped: number): void {
    if (skipped < (this.arrivals.at(-1)?.skipped ?? 0)) this.arrivals = [];
    this.arrivals.push({ at: now, samples, skipped });
    this.prune(now);
  }

  /** Returns the update rate in Hz if the link is too slow, and otherwise undefined. */
  slowHz(now: number): number | undefined {
    this.prune(now);
    const [first, ...later] = this.arrivals;
    const last = later.at(-1);
    if (!first || !last) return undefined;
    const received = later.reduce((sum, { samples }) => sum + samples, 0);
    // One update can span several messages, which have the same skipped count.
    const updates = later.filter(
      ({ skipped }, at) => skipped > (later[at - 1] ?? first).skipped,
    ).length;
    const hz = (updates * 1_000) / (last.at - first.at);
    return updates > 1 && last.skipped - first.skipped > received && hz < HZ_MIN ? hz : undefined;
  }

  private prune(now: number): void {
    const from = this.arrivals.findIndex(({ at }) => at > now - WINDOW_MS);
    this.arrivals.splice(0, from < 0 ? this.arrivals.length : from);
  }
}
