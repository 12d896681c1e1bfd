// Places a sparkline on the scale of its tag's indicator, so that noise looks flat and a real
// deviation is visible. This module does no I/O.

import type { Scale } from '../../data/bands';
import type { Curve } from '../../data/trend';

/** Height of the box that a curve is drawn in. */
const HEIGHT = 100;
/** The least vertical scale factor, which draws a curve as a flat line. Zero would hide it. */
const FLAT = 1e-4;

export interface SparkLayout {
  /** The SVG transform that moves and scales the curve. */
  transform: string;
  /** The position and height of the normal range, if there is one. */
  normal: { y: number; height: number } | undefined;
}

export function placeOn(scale: Scale | undefined, { lowest, highest }: Curve): SparkLayout {
  const [bottom, top] = [
    Math.min(scale?.min ?? lowest, lowest),
    Math.max(scale?.max ?? highest, highest),
  ];
  if (!scale || !(top > bottom)) return { transform: '', normal: undefined };
  const y = (value: number) => ((top - value) / (top - bottom)) * HEIGHT;
  const scaleFactor = (highest - lowest) / (top - bottom);
  const transform =
    scaleFactor > 0
      ? `translate(0 ${round(y(highest))}) scale(1 ${Math.max(scaleFactor, FLAT).toFixed(4)})`
      : `translate(0 ${round(y((highest + lowest) / 2) - HEIGHT / 2)})`;
  const [from, to] = scale.normal ?? [];
  const normal =
    from === undefined || to === undefined
      ? undefined
      : { y: round(y(to)), height: round(y(from) - y(to)) };
  return { transform, normal };
}

const round = (number: number) => Math.round(number * 10) / 10;
