// Paints the parts of a lane that are not curves or axes: gaps, the normal range, alarm limits and
// the numbers of the curves.

import { heightOf } from '../../data/axis';
import { rowAt, type Span } from '../../data/series';
import { formatBound } from '../../format/number';
import { type Box, claim, gapLabels, type Label, LINE_HEIGHT } from './gap-labels';
import { fontOf, hueOf, resolveColour, token } from './palette';
import { timeAt } from './period';
import { curvesOf, type Lane } from './value-axis';

/** The plot area. The context's origin is its top left corner, and its unit is a CSS pixel. */
export interface Area {
  context: CanvasRenderingContext2D;
  width: number;
  height: number;
}

/** A takeover lasts about a second, and must be visible in a plot of a day. */
const GAP_PIXELS_MIN = 3;

const xIn =
  ({ from, to }: Span, width: number) =>
  (time: number) =>
    ((time - from) / (to - from)) * width;

/**
 * Returns the axis and the scale of a lane's only trace. With several traces, the limits would be
 * ambiguous.
 */
function singleScale({ traces, axes: [axis] }: Lane) {
  const scale = traces.length === 1 ? traces[0]?.scale : undefined;
  return axis && scale && { axis, scale };
}

/** Paints the layer under the curves. */
export function paintBackground({ context, width, height }: Area, lane: Lane, span: Span): void {
  const single = singleScale(lane);
  if (single?.scale.normal) {
    // On a logarithmic axis, an end at or below 0 has no height.
    const [bottom = 0, top = 0] = single.scale.normal.map(
      (end) => Math.max(0, Math.min(1, heightOf(end, single.axis) || 0)) * height,
    );
    context.globalAlpha = 0.4;
    context.fillStyle = token('track');
    context.fillRect(0, height - top, width, top - bottom);
    context.globalAlpha = 1;
  }
  const xOf = xIn(span, width);
  const [hatched, marked] = [new Path2D(), new Path2D()];
  for (const { from, to, isExpected } of curvesOf(lane).flatMap(({ gaps }) => gaps)) {
    const gapWidth = Math.max(GAP_PIXELS_MIN, xOf(to) - xOf(from));
    const left = Math.min(xOf(from), width - gapWidth);
    hatched.rect(left, 0, gapWidth, height);
    if (!isExpected) marked.rect(left, 0, gapWidth, height);
  }
  if (curvesOf(lane).every(({ gaps }) => gaps.length === 0)) return;
  context.save();
  context.clip(hatched);
  context.beginPath();
  for (let x = -height; x < width; x += 8) {
    context.moveTo(x, height);
    context.lineTo(x + height, 0);
  }
  context.strokeStyle = token('track');
  context.stroke();
  context.clip(marked);
  context.fillStyle = token('bad');
  context.fillRect(0, height - 3, width, 3);
  context.globalAlpha = 0.12;
  context.fillRect(0, 0, width, height);
  context.restore();
}

/** Paints the layer over the curves. A text that would overprint an earlier one is left out. */
export function paintForeground({ context, width, height }: Area, lane: Lane, span: Span): void {
  context.font = fontOf(11);
  context.textAlign = 'center';
  context.textBaseline = 'middle';
  const measure = (text: string) => context.measureText(text).width + 6;
  const occupied: Box[] = [];
  const paintLabel = (label: Label, colour: string, background = token('panel')) => {
    context.fillStyle = background;
    context.fillRect(label.left, label.top, label.width, label.height);
    context.fillStyle = colour;
    context.fillText(label.text, label.left + label.width / 2, label.top + label.height / 2 + 0.5);
  };
  const labelAt = (text: string, left: number, position: number): Label => {
    const top = Math.max(
      0,
      Math.min(height - LINE_HEIGHT, (1 - position) * height - LINE_HEIGHT / 2),
    );
    return { text, left, top, width: measure(text), height: LINE_HEIGHT };
  };

  const single = singleScale(lane);
  const limits = (single?.scale.bounds ?? [])
    .map(({ at, priority }) => ({
      at,
      colour: token(`p${priority}`),
      position: single ? heightOf(at, single.axis) : NaN,
    }))
    .filter(({ position }) => position >= 0 && position <= 1);
  context.setLineDash([4, 4]);
  for (const { colour, position } of limits) {
    const y = Math.round((1 - position) * height) + 0.5;
    context.strokeStyle = colour;
    context.stroke(new Path2D(`M0 ${y}H${width}`));
  }
  for (const { at, colour, position } of limits) {
    const label = labelAt(formatBound(at), 4, position);
    if (claim(occupied, label)) paintLabel(label, colour);
  }

  for (const axis of lane.traces.length > 1 ? lane.axes : []) {
    for (const { index, rows } of axis.curves) {
      // The numbers are staggered, so that those of close curves do not overlap.
      const x = width - 14 - 20 * index;
      const position = heightOf(
        rowAt({ rows, gaps: [] }, timeAt(span, x / width))?.value ?? NaN,
        axis,
      );
      const label = labelAt(`${index + 1}`, x - 7, position);
      if (position >= 0 && position <= 1 && claim(occupied, label))
        paintLabel(label, token('panel'), resolveColour(hueOf(index)));
    }
  }

  for (const label of gapLabels(curvesOf(lane), xIn(span, width), height, measure, occupied))
    paintLabel(label, token('ink2'));
}
