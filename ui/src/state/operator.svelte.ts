// The operator's name and preferences. They are stored only in this browser.

import { type CsvDialect, isCsvDialect } from '../format/csv-dialect';
import type { Browser } from '../browser';
import { toggled } from '../data/toggled';
import { zone, ZONE_CHOICES, type ZoneChoice } from '../format/zone.svelte';

export const THEMES = ['system', 'light', 'dark'] as const;
export type Theme = (typeof THEMES)[number];

/** The actor name if the operator has not given one. */
const DEFAULT_ACTOR = 'operator';

export class Operator {
  /** The name that the operator entered, or an empty string. */
  private claimed = $state.raw('');
  theme = $state.raw<Theme>('system');
  /** Whether single-key shortcuts are on. Voice control users would trigger them by accident. */
  hasKeys = $state.raw(true);
  /** Whether alarms play a sound. */
  hasSound = $state.raw(true);
  /** Whether the first unacknowledged alarm is shown below each page. */
  hasAlarmLine = $state.raw(true);
  /** Whether terms, epochs, fencing levels and log indexes are shown. */
  hasInternals = $state.raw(false);
  csvDialect = $state.raw<CsvDialect>('plain');
  /** Tags pinned to the top of the tag table, and that table's hidden columns. */
  pinned = $state.raw<readonly string[]>([]);
  hidden = $state.raw<readonly string[]>([]);

  constructor(
    private readonly browser: Pick<Browser, 'load' | 'save'>,
    private readonly authenticatedName = () => '',
  ) {
    this.claimed = browser.load('actor') ?? '';
    this.theme = THEMES.find((theme) => theme === browser.load('theme')) ?? 'system';
    this.hasKeys = browser.load('keys') !== 'off';
    this.hasSound = browser.load('sound') !== 'off';
    this.hasAlarmLine = browser.load('line') !== 'off';
    this.hasInternals = browser.load('internals') === 'on';
    const csvDialect = browser.load('csv');
    if (isCsvDialect(csvDialect)) this.csvDialect = csvDialect;
    zone.choice = ZONE_CHOICES.find((choice) => choice === browser.load('zone')) ?? 'site';
    for (const list of ['pinned', 'hidden'] as const)
      this[list] = browser.load(list)?.match(/\S+/g) ?? [];
  }

  /** The authenticated name if there is one, otherwise the entered name. */
  get name(): string {
    return this.authenticatedName() || this.claimed;
  }

  /** The name that is sent with every operation. */
  get actor(): string {
    return this.name || DEFAULT_ACTOR;
  }

  setName(name: string): void {
    this.claimed = name.trim();
    this.browser.save('actor', this.claimed);
  }

  setTheme(theme: Theme): void {
    this.theme = theme;
    this.browser.save('theme', theme);
  }

  setKeys(hasKeys: boolean): void {
    this.hasKeys = hasKeys;
    this.browser.save('keys', hasKeys ? 'on' : 'off');
  }

  setAlarmLine(hasAlarmLine: boolean): void {
    this.hasAlarmLine = hasAlarmLine;
    this.browser.save('line', hasAlarmLine ? 'on' : 'off');
  }

  setInternals(hasInternals: boolean): void {
    this.hasInternals = hasInternals;
    this.browser.save('internals', hasInternals ? 'on' : 'off');
  }

  setCsvDialect(dialect: CsvDialect): void {
    this.csvDialect = dialect;
    this.browser.save('csv', dialect);
  }

  setZone(choice: ZoneChoice): void {
    zone.choice = choice;
    this.browser.save('zone', choice);
  }

  toggle(list: 'pinned' | 'hidden', names: readonly string[]): void {
    this[list] = toggled(this[list], names);
    this.browser.save(list, this[list].join(' '));
  }

  setSound(hasSound: boolean): void {
    this.hasSound = hasSound;
    this.browser.save('sound', hasSound ? 'on' : 'off');
  }
}
