// Buffers a tag's live samples until they are available from recorded history. This module does no
// I/O.

import { RECORDING_DELAY_MS, type Sample } from './series';

/**
 * Maximum number of buffered samples: ten minutes at 10 Hz. History is normally fetched at least
 * once a minute.
 */
const SAMPLES_MAX = 6_000;

export class LiveSamples {
  samples: Sample[] = [];
  /**
   * The times at which samples resumed after an interruption. The buffer has no data for the
   * interruptions.
   */
  private resumedAt: number[] = [];
  private isInterrupted = true;

  /** Marks an interruption: the next sample does not continue the previous one. */
  interrupt(): void {
    this.isInterrupted = true;
  }

  /** Adds a sample, unless it is old or a duplicate. */
  add(sample: Sample): void {
    const last = this.samples.at(-1);
    if (last && (sample.at < last.at || (sample.at === last.at && sample.quality === last.quality)))
      return;
    if (this.isInterrupted) this.resumedAt.push(sample.at);
    this.isInterrupted = false;
    this.samples.push(sample);
    if (this.samples.length > SAMPLES_MAX) this.samples.splice(0, SAMPLES_MAX / 2);
  }

  /**
   * Drops the samples that are covered by the history fetched up to time `to`, allowing for the
   * recording delay.
   */
  trim(to: number): void {
    const cut = Math.max(this.resumedAt.findLast((at) => at <= to) ?? 0, to - RECORDING_DELAY_MS);
    // Keep the last sample before the cut, because its value is still in effect.
    const first = this.samples.findLastIndex(({ at }) => at <= cut);
    this.samples.splice(0, Math.max(0, first));
    this.resumedAt = this.resumedAt.filter((at) => at > cut);
  }
}
