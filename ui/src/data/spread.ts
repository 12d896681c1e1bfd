// Tracks how much a live reading varies, so that its default format can keep the digits that change.

/** The changes in one period. Fewer would make the number of digits flicker. With more, one step would hide the small changes for long. */
const PERIOD_CHANGES = 30;

export class Spread {
  private previous = 0;
  private lowest = Infinity;
  private highest = -Infinity;
  private changes = 0;

  /** The maximum minus the minimum, in this period or the one before it. */
  get size(): number {
    return Math.max(this.previous, this.highest - this.lowest);
  }

  record(from: number, to: number): void {
    this.lowest = Math.min(this.lowest, from, to);
    this.highest = Math.max(this.highest, from, to);
    if (++this.changes % PERIOD_CHANGES > 0) return;
    this.previous = this.highest - this.lowest;
    this.lowest = this.highest = to;
  }
}
