// Tracks how much a live reading varies, so that its default format can keep the digits that
// change.

/**
 * The minimum length of a period. In a shorter one, the digits would flicker. In a longer one, a
 * step would hide small changes for long.
 */
const PERIOD_MS = 60_000;
const PERIOD_CHANGES = 10;

export class Spread {
  private previous = 0;
  private lowest = Infinity;
  private highest = -Infinity;
  private changes = 0;
  private startMs = 0;

  /** The maximum minus the minimum, in this period or the one before it. */
  get size(): number {
    return Math.max(this.previous, this.highest - this.lowest);
  }

  record(from: number, to: number, atMs: number): void {
    if (this.changes++ === 0) this.startMs = atMs;
    this.lowest = Math.min(this.lowest, from, to);
    this.highest = Math.max(this.highest, from, to);
    if (this.changes < PERIOD_CHANGES || atMs - this.startMs < PERIOD_MS) return;
    this.changes = 0;
    this.previous = this.highest - this.lowest;
    this.lowest = this.highest = to;
  }
}
