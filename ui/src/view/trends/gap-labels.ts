// Places the texts of gaps in a lane, so that no text overprints another. This module does no I/O.

import type { Gap } from '../../data/series';
import { formatSpan } from '../../format/time';
import type { Curve } from './value-axis';

/** A rectangle in CSS pixels, from the top left corner of the plot area. */
export interface Box {
  left: number;
  top: number;
  width: number;
  height: number;
}

export interface Label extends Box {
  text: string;
}

export const LINE_HEIGHT = 15;
/** A shorter part of a text says nothing. The cursor shows the whole text. */
const CHARACTERS_MIN = 7;
const PADDING = 4;

/** Adds a box to the occupied ones, unless it overlaps one of them. */
export function claim(occupied: Box[], box: Box): boolean {
  const overlaps = ({ left, top, width, height }: Box) =>
    left < box.left + box.width &&
    box.left < left + width &&
    top < box.top + box.height &&
    box.top < top + height;
  if (occupied.some(overlaps)) return false;
  occupied.push(box);
  return true;
}

export function describeGap({ from, to, why }: Gap): string {
  return `${why}, ${formatSpan(to - from)}`;
}

/**
 * Returns the labels that fit inside their gaps, each in the first free line from the top. A gap
 * that all curves share gets one label. Other labels start with the name of their trace.
 */
export function gapLabels(
  curves: readonly Pick<Curve, 'trace' | 'gaps'>[],
  xOf: (time: number) => number,
  height: number,
  measure: (text: string) => number,
  occupied: Box[],
): Label[] {
  const isSame = (a: Gap, b: Gap) =>
    a.why === b.why &&
    Math.abs(xOf(a.from) - xOf(b.from)) + Math.abs(xOf(a.to) - xOf(b.to)) < 2 * PADDING;
  const narrowest = measure('n'.repeat(CHARACTERS_MIN));
  return curves.flatMap(({ trace, gaps }, index) =>
    gaps.flatMap((gap) => {
      const room = xOf(gap.to) - xOf(gap.from) - 2 * PADDING;
      if (room < narrowest) return [];
      const isShared = curves.every((other) => other.gaps.some((each) => isSame(each, gap)));
      if (isShared && index > 0) return [];
      const text = shortened(
        isShared ? describeGap(gap) : `${trace.displayName}: ${describeGap(gap)}`,
        room,
        measure,
      );
      const width = measure(text);
      for (let top = 2; text && top + LINE_HEIGHT <= height; top += LINE_HEIGHT) {
        const label = {
          text,
          left: xOf(gap.from) + PADDING + (room - width) / 2,
          top,
          width,
          height: LINE_HEIGHT,
        };
        if (claim(occupied, label)) return [label];
      }
      return [];
    }),
  );
}

/** Cuts a text at a whole word, because half a number would be misread. */
function shortened(text: string, width: number, measure: (text: string) => number): string {
  const words = text.split(' ');
  for (let count = words.length; count > 0; count--) {
    const part = count === words.length ? text : `${words.slice(0, count).join(' ')} …`;
    if (measure(part) <= width) return part;
  }
  return '';
}
