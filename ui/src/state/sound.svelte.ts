// Plays alarm sounds in this browser, on every page.

import type { Browser } from '../browser';
import {
  soundingPriority,
  isSilenced,
  type Silence,
  SILENCE_MS,
  TONE_PATTERNS,
} from '../data/sound';
import type { Priority } from '../format/alarm';
import type { AlarmStatus } from '../gen/labkeeper/v1/alarm_pb.js';
import type { Timer } from './query.svelte';

export class Sound {
  /** Whether the browser blocks audio because the user has not interacted yet. */
  isBlocked = $state.raw(false);
  /** The priority that should sound, even if it is silenced. Undefined if there is none. */
  sounding = $state.raw<Priority>();
  silenced = $state.raw<Silence>();

  /** The priority that was played last, and when it is due again. */
  private last: { priority: Priority; dueMs: number } | undefined;

  /** `audible` returns the alarms that may sound. It returns none if sound is turned off. */
  constructor(
    private readonly browser: Pick<Browser, 'play'>,
    private readonly timer: Pick<Timer, 'siteMs'>,
    private readonly audible: () => readonly AlarmStatus[],
  ) {}

  /** Silences the current priority for a minute. */
  silence(): void {
    if (this.sounding)
      this.silenced = { priority: this.sounding, untilMs: this.timer.siteMs() + SILENCE_MS };
  }

  /** Plays the sound if it is due. Called twice a second. */
  tick(): void {
    const now = this.timer.siteMs();
    const priority = soundingPriority(this.audible());
    this.sounding = priority;
    if (!priority) this.last = undefined;
    if (!priority || isSilenced(priority, this.silenced, now)) {
      this.isBlocked = false;
      return;
    }
    if (this.last && priority >= this.last.priority && now < this.last.dueMs) return;
    const { tones, everyMs } = TONE_PATTERNS[priority];
    this.isBlocked = !this.browser.play(tones);
    if (!this.isBlocked) this.last = { priority, dueMs: now + everyMs };
  }
}
