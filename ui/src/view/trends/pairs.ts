// Pairs the values that two tags had at the same time. This module does no I/O.

import type { Row } from '../../data/series';

export interface Pairs {
  x: number[];
  y: number[];
  /** The time from which each pair held (UTC, ms). */
  times: number[];
}

/**
 * Returns a pair for each period in which both tags had a reliable value. A pair of NaN separates
 * periods that are not adjacent.
 */
export function pairsOf(xRows: readonly Row[], yRows: readonly Row[]): Pairs {
  const pairs: Pairs = { x: [], y: [], times: [] };
  const push = (x: number, y: number, time: number) => [
    pairs.x.push(x),
    pairs.y.push(y),
    pairs.times.push(time),
  ];
  let [i, j] = [0, 0];
  let end: number | undefined;
  while (i < xRows.length && j < yRows.length) {
    const [x, y] = [xRows[i] as Row, yRows[j] as Row];
    const [from, to] = [Math.max(x.from, y.from), Math.min(x.to, y.to)];
    if (from < to && !x.isUncertain && !y.isUncertain) {
      if (end !== undefined && end < from) push(NaN, NaN, end);
      push(x.value, y.value, from);
      end = to;
    }
    if (x.to <= y.to) i += 1;
    else j += 1;
  }
  return pairs;
}
