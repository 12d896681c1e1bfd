// The symbols of a drawing: their shapes, their default sizes, and the state that they show. This
// module does no I/O.

import type { FormattedReading } from '../../tags/reading';
import type { SymbolState } from './state';

export interface SymbolSpec {
  name: string;
  /**
   * The outline, which is filled while the tag is on, and the lines inside it. Both are SVG paths
   * from -20 to 20.
   */
  body: string;
  detail: string;
  /** Lines outside the outline. */
  outer?: string;
  /**
   * The default width in a card of one column, in percent. It is divided by the columns, so a
   * symbol has the same size in every card.
   */
  width: number;
  /** The default height in percent, for a symbol that can be stretched. */
  height?: number;
  /** Whether the symbol consists only of its text. Its width then scales the text. */
  isText?: boolean;
  /** Its words for the states off and on. */
  words?: readonly [string, string];
}

const circle = (r: number) => `M${-r} 0a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0z`;

export const SYMBOLS = {
  value: {
    name: 'Value',
    body: 'M-18-11h36v22h-36z',
    detail: 'M-10-5v10M-4-5h5v5h-5v5h5M6-5h5v10H6M7 0h4',
    width: 20,
    isText: true,
  },
  valve: {
    name: 'Valve',
    body: 'M-17-10 17 10v-20L-17 10z',
    detail: '',
    outer: 'M0 0v-15M-7-15H7',
    width: 14,
    words: ['closed', 'open'],
  },
  pump: { name: 'Pump', body: circle(18), detail: 'M-8-15 16-6M-8 15 16 6', width: 14 },
  heater: {
    name: 'Heater',
    body: 'M-19-11h38v22h-38z',
    detail: 'M-15 0h3l3-6 6 12 6-12 6 12 3-6h3',
    width: 16,
  },
  lamp: { name: 'Lamp', body: circle(9), detail: '', outer: circle(14), width: 14 },
  level: {
    name: 'Level',
    body: 'M-7-18H7v36H-7z',
    detail: 'M0-9h7M-7 0H7M0 9h7',
    width: 10,
    height: 36,
  },
  vessel: {
    name: 'Vessel',
    body: 'M-13-10c0-11 26-11 26 0v20c0 11-26 11-26 0z',
    detail: '',
    width: 40,
    height: 40,
  },
  pipe: { name: 'Pipe', body: 'M-18 8H-3v-22h21v6H3v22h-21z', detail: '', width: 1.4 },
  text: {
    name: 'Text',
    body: '',
    detail: 'M-11-8v-4h22v4M0-12v24M-5 12H5',
    width: 20,
    isText: true,
  },
  link: { name: 'Link', body: '', detail: 'M-14 0h28M4-10 14 0 4 10', width: 20, isText: true },
} satisfies Record<string, SymbolSpec>;

export type SymbolName = keyof typeof SYMBOLS;

/** Returns a symbol's description. A symbol that this version does not know is shown as a value. */
export function specOf(symbol: string): SymbolSpec {
  return Object.hasOwn(SYMBOLS, symbol) ? SYMBOLS[symbol as SymbolName] : SYMBOLS.value;
}

/** Checks whether a symbol can show a tag. */
export const takesTag = (symbol: string): boolean => symbol !== 'text' && symbol !== 'link';

/** Chooses the symbol for a tag from the tag's name and type. */
export function symbolFor(tag: string, type: string): SymbolName {
  const name = tag.slice(tag.lastIndexOf('/') + 1).toLowerCase();
  if (type !== 'bool') return name.includes('level') ? 'level' : 'value';
  return (['valve', 'pump', 'heater'] as const).find((symbol) => name.includes(symbol)) ?? 'lamp';
}

/** Returns a symbol's word for a state. */
export function wordFor(symbol: string, state: SymbolState): string {
  return specOf(symbol).words?.[['off', 'on'].indexOf(state)] ?? state;
}

/**
 * Returns the state in words. An unreliable reading names its quality on a second line, so that it
 * does not cover its neighbours.
 */
export function stateText(
  symbol: string,
  shown: FormattedReading,
  state: SymbolState,
  isUnlabelledCode: boolean,
): string {
  if (shown.trust === 'bad') return shown.quality;
  const value =
    isUnlabelledCode && state !== 'unknown'
      ? wordFor(symbol, state)
      : `${shown.value} ${shown.unit}`.trim();
  return shown.trust === 'good' ? value : `${value}\n(${shown.quality})`;
}

/** Returns how full a level or vessel is, in percent. */
export function fillPercent(value: number, min: number, max: number): number {
  return Math.max(0, Math.min(100, (100 * (value - min)) / (max - min))) || 0;
}
