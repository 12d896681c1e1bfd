// Who sits at this browser, and how they like the page. Kept there, and nowhere else.

import type { Browser } from '../browser';
import { toggled } from '../data/toggled';

export const THEMES = ['system', 'light', 'dark'] as const;
export type Theme = (typeof THEMES)[number];

/** Who did something, if nobody has said their name. */
const NOBODY = 'operator';

export class Operator {
  /** As they gave it; empty if they have not. */
  private claimed = $state.raw('');
  theme = $state.raw<Theme>('system');
  /** Whether single keys lead anywhere: those who steer by voice would set them off. */
  hasKeys = $state.raw(true);
  /** Whether alarms are heard here. */
  hasSound = $state.raw(true);
  /** Whether the first alarm to acknowledge stands below the pages. */
  hasAlarmLine = $state.raw(true);
  /** Whether the clock says this browser's time of day beside UTC. */
  hasLocalTime = $state.raw(false);
  /** Tags that stand above all others in their table, and its columns that are not wanted. */
  pinned = $state.raw<readonly string[]>([]);
  hidden = $state.raw<readonly string[]>([]);

  constructor(
    private readonly browser: Pick<Browser, 'recall' | 'keep'>,
    private readonly proven = () => '',
  ) {
    this.claimed = browser.recall('actor') ?? '';
    this.theme = THEMES.find((theme) => theme === browser.recall('theme')) ?? 'system';
    this.hasKeys = browser.recall('keys') !== 'off';
    this.hasSound = browser.recall('sound') !== 'off';
    this.hasAlarmLine = browser.recall('line') !== 'off';
    this.hasLocalTime = browser.recall('local') === 'on';
    for (const list of ['pinned', 'hidden'] as const) this[list] = browser.recall(list)?.match(/\S+/g) ?? [];
  }

  /** The proven one, if there is one. */
  get name(): string {
    return this.proven() || this.claimed;
  }

  /** The name that goes with every action. */
  get actor(): string {
    return this.name || NOBODY;
  }

  setName(name: string): void {
    this.claimed = name.trim();
    this.browser.keep('actor', this.claimed);
  }

  setTheme(theme: Theme): void {
    this.theme = theme;
    this.browser.keep('theme', theme);
  }

  setKeys(hasKeys: boolean): void {
    this.hasKeys = hasKeys;
    this.browser.keep('keys', hasKeys ? 'on' : 'off');
  }

  setAlarmLine(hasAlarmLine: boolean): void {
    this.hasAlarmLine = hasAlarmLine;
    this.browser.keep('line', hasAlarmLine ? 'on' : 'off');
  }

  setLocalTime(hasLocalTime: boolean): void {
    this.hasLocalTime = hasLocalTime;
    this.browser.keep('local', hasLocalTime ? 'on' : 'off');
  }

  toggle(list: 'pinned' | 'hidden', names: readonly string[]): void {
    this[list] = toggled(this[list], names);
    this.browser.keep(list, this[list].join(' '));
  }

  setSound(hasSound: boolean): void {
    this.hasSound = hasSound;
    this.browser.keep('sound', hasSound ? 'on' : 'off');
  }
}
