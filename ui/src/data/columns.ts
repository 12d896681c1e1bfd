// Decides which columns of a table fit, and how wide each is. This module does no I/O.
//
// Numbers, signs and states are never truncated: a column is as wide as its widest content. If the
// columns do not fit, the least important are hidden first. After that, names shrink to a width
// that still distinguishes them. On a narrow screen, the name gets its own line above the other
// columns.

export interface Column<Name extends string = string> {
  name: Name;
  title: string;
  /** Width of the widest content, in digits. */
  digits: number;
  /** For names: the width at which none is truncated. */
  fullDigits?: number;
  /** For the first column: it gets a line of its own if it does not fit in full. */
  isNeverCut?: boolean;
  /**
   * For the first column: it shares the line with the others even on a narrow screen, if it fits in
   * full.
   */
  prefersOneLine?: boolean;
  /** The order in which columns are hidden, 1 first. A column without it is never hidden. */
  hideOrder?: number;
  /** Whether the column holds numbers, which are right-aligned. */
  isNumeric?: boolean;
}

export interface Layout<Name extends string> {
  shown: readonly Column<Name>[];
  /** For `grid-template-columns`. */
  tracks: string;
  /** Whether the first column has a line of its own. */
  isStacked: boolean;
}

/** Total horizontal padding of a cell, in pixels. */
const PADDING = 12;
/**
 * Below this width, in digits, a name does not fit beside its values. A typical phone has about 40.
 */
const STACKED_BELOW = 68;

/** Width of the alarm marker before a name. */
export const MARK_DIGITS = 3;
/** Width of a letter of a name relative to a bold digit. A long name is mostly bold. */
export const NAME_LETTER_WIDTH = 0.92;

/**
 * Lays out the columns. The first is the row's name. `width` and `digit` are in pixels; a width of
 * 0 means not yet known.
 */
export function layOut<Name extends string>(
  columns: readonly Column<Name>[],
  width: number,
  digit: number,
): Layout<Name> {
  const px = ({ digits }: Column<Name>) => Math.ceil(digits * digit) + PADDING;
  const fullPx = (column: Column<Name>) =>
    px({ ...column, digits: column.fullDigits ?? column.digits });
  const track = (column: Column<Name>) => {
    const max = column.fullDigits === undefined ? `${column.digits}fr` : `${fullPx(column)}px`;
    return `minmax(${px(column)}px, ${max})`;
  };
  const essentialWidth = columns.reduce(
    (sum, column) => sum + (column.hideOrder === undefined ? fullPx(column) : 0),
    0,
  );
  const isNarrow = width > 0 && width < STACKED_BELOW * digit;
  const isCut = width > 0 && columns[0]?.isNeverCut === true && width < essentialWidth;
  const isStacked = isCut || (isNarrow && !columns[0]?.prefersOneLine);
  const sharesLine = (column: Column<Name>) => !(isStacked && column === columns[0]);
  const neededWidth = (subset: readonly Column<Name>[]) =>
    subset.filter(sharesLine).reduce((sum, column) => sum + fullPx(column), 0);
  let shown = columns;
  for (const next of columns
    .filter(({ hideOrder }) => hideOrder !== undefined)
    .sort((a, b) => (a.hideOrder ?? 0) - (b.hideOrder ?? 0))) {
    if (width === 0 || neededWidth(shown) <= width) break;
    shown = shown.filter((column) => column !== next);
  }
  // Stacked rows are laid out independently. Values need no alignment, and the last column takes
  // the remaining space.
  const tracks = isStacked
    ? [...shown.slice(2).map(() => 'max-content'), 'minmax(max-content, 1fr)'].join(' ')
    : shown.map(track).join(' ');
  return { shown, tracks, isStacked };
}

/** Widens the first column so that the longest of these names fits, after a marker. */
export function fitNames<Name extends string>(
  columns: readonly Column<Name>[],
  names: readonly string[],
): Column<Name>[] {
  const fullDigits =
    MARK_DIGITS + names.reduce((max, { length }) => Math.max(max, length), 0) * NAME_LETTER_WIDTH;
  return columns.map((column, at) =>
    at === 0
      ? { ...column, fullDigits: Math.max(fullDigits, column.fullDigits ?? 0), isNeverCut: true }
      : column,
  );
}
