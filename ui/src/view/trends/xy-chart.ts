// Lays out and paints a plot of one quantity against another. uPlot needs ascending x values, and
// these can run in any direction.

import { type Axis, axisOf, heightOf } from '../../data/axis';
import { fontOf, hueOf, resolveColour, token } from './palette';
import { type Tick, valueTicks } from './ticks';

export interface XyAxis {
  title: string;
  isLog?: boolean;
}

export interface XyCurve {
  name: string;
  /** The number that `name` already has. Without it, the curves are numbered in their order. */
  mark?: string | undefined;
  /** A point with NaN breaks the line, and so does one that a logarithmic axis cannot show. */
  x: readonly number[];
  y: readonly number[];
  /** Whether the points follow each other, as in a sweep. Otherwise they are a cloud. */
  isLine?: boolean;
  /** Describes a point under the pointer, for example with its time. */
  describe?: (point: number) => string;
}

export interface XyLayout {
  axes: readonly [x: Axis, y: Axis];
  ticks: readonly [x: Tick[], y: Tick[]];
  /** The plot area, in pixels. */
  area: { left: number; top: number; width: number; height: number };
  /** For each curve, the pixel of each point, or undefined if it is not drawn. */
  points: ([x: number, y: number] | undefined)[][];
}

/** Sizes in pixels. */
const LINE = 16;
const CHARACTER_WIDTH = 7;
const RIGHT_MARGIN = 24;
const DOT_RADIUS = 1.5;
const LINE_WIDTH = 2;
const MARKER_RADIUS = 3;
/** More markers than this would merge into a thick line. */
const MARKERS_MAX = 200;
/**
 * `valueTicks` leaves a line of text for each label. A label on the horizontal axis needs this many
 * times as much.
 */
const LABEL_ASPECT = 4;

export function layOutXy(
  x: XyAxis,
  y: XyAxis,
  curves: readonly XyCurve[],
  width: number,
  height: number,
): XyLayout {
  const fits = (value: number, { isLog }: XyAxis) =>
    Number.isFinite(value) && (!isLog || value > 0);
  const pairs = curves.map((curve) =>
    curve.x.map((value, i) =>
      fits(value, x) && fits(curve.y[i] ?? NaN, y)
        ? ([value, curve.y[i] as number] as const)
        : undefined,
    ),
  );
  const drawn = pairs.flat().filter((pair) => pair !== undefined);
  const axisFor = ({ isLog = false }: XyAxis, side: 0 | 1) => {
    const min = drawn.reduce((least, pair) => Math.min(least, pair[side]), Infinity);
    const max = drawn.reduce((most, pair) => Math.max(most, pair[side]), -Infinity);
    return { ...axisOf([min, max], [], isLog), labels: undefined };
  };
  const axes = [axisFor(x, 0), axisFor(y, 1)] as const;
  const top = LINE * (0.5 + (curves.length > 1 ? curves.length : 0));
  const areaHeight = height - top - 2.5 * LINE;
  const yTicks = valueTicks(axes[1], areaHeight);
  const left =
    1.75 * LINE + CHARACTER_WIDTH * Math.max(3, ...yTicks.map(({ text }) => text.length));
  const area = { left, top, width: width - left - RIGHT_MARGIN, height: areaHeight };
  const pixelOf = (pair: readonly [number, number]): [number, number] => [
    left + area.width * heightOf(pair[0], axes[0]),
    top + area.height * (1 - heightOf(pair[1], axes[1])),
  ];
  const points = pairs.map((curve) => curve.map((pair) => pair && pixelOf(pair)));
  return { axes, ticks: [valueTicks(axes[0], area.width / LABEL_ASPECT), yTicks], area, points };
}

/** Returns the point that is nearest to a pixel. */
export function nearestPoint(
  { points }: XyLayout,
  x: number,
  y: number,
): { curve: number; point: number } | undefined {
  let nearest: { curve: number; point: number } | undefined;
  let least = Infinity;
  points.forEach((pixels, curve) =>
    pixels.forEach((pixel, point) => {
      const distance = pixel ? Math.hypot(pixel[0] - x, pixel[1] - y) : Infinity;
      if (distance < least) [least, nearest] = [distance, { curve, point }];
    }),
  );
  return nearest;
}

/**
 * Paints the whole plot with its titles and its legend, so that the canvas can be saved as an
 * image.
 */
export function paintXy(
  canvas: HTMLCanvasElement,
  x: XyAxis,
  y: XyAxis,
  curves: readonly XyCurve[],
  layout: XyLayout,
): void {
  const context = canvas.getContext('2d');
  if (!context) return;
  [canvas.width, canvas.height] = [
    canvas.clientWidth * devicePixelRatio,
    canvas.clientHeight * devicePixelRatio,
  ];
  context.scale(devicePixelRatio, devicePixelRatio);
  context.fillStyle = token('panel');
  context.fillRect(0, 0, canvas.clientWidth, canvas.clientHeight);
  Object.assign(context, { font: fontOf(11), textBaseline: 'middle', lineJoin: 'round' });
  paintAxes(context, x, y, layout);
  context.textAlign = 'left';
  layout.points.forEach((pixels, i) => {
    context.strokeStyle = context.fillStyle = resolveColour(hueOf(i));
    if (curves[i]?.isLine) paintLine(context, pixels);
    else paintCurve(context, pixels);
    if (curves.length === 1) return;
    // Each curve is numbered at its last point, so that colour is not the only sign.
    const { name = '', mark } = curves[i] ?? {};
    context.fillText(mark ? name : `${i + 1}: ${name}`, layout.area.left, LINE * (i + 0.5));
    const last = pixels.findLast(Boolean);
    if (last) context.fillText(mark ?? `${i + 1}`, last[0] + 3 * DOT_RADIUS, last[1] - LINE / 2);
  });
}

function paintAxes(
  context: CanvasRenderingContext2D,
  x: XyAxis,
  y: XyAxis,
  { area, ticks }: XyLayout,
): void {
  const { left, top, width, height } = area;
  const titleOf = ({ title, isLog }: XyAxis) => [title, isLog && 'log'].filter(Boolean).join(', ');
  context.fillStyle = token('track');
  for (const { position } of ticks[0])
    context.fillRect(Math.round(left + width * position), top, 1, height);
  for (const { position } of ticks[1])
    context.fillRect(left, Math.round(top + height * (1 - position)), width, 1);
  context.fillStyle = token('normal');
  context.fillRect(left, top, 1, height);
  context.fillRect(left, top + height, width, 1);
  context.fillStyle = token('ink2');
  context.textAlign = 'right';
  for (const { position, text } of ticks[1])
    context.fillText(text, left - 6, top + height * (1 - position));
  context.textAlign = 'center';
  for (const { position, text } of ticks[0])
    context.fillText(text, left + width * position, top + height + 0.75 * LINE);
  context.fillText(titleOf(x), left + width / 2, top + height + 1.9 * LINE, width);
  context.save();
  context.rotate(-Math.PI / 2);
  context.fillText(titleOf(y), -(top + height / 2), LINE / 2, height);
  context.restore();
}

/** Paints a line with a marker at each point. A long line marks only its last and lone points. */
function paintLine(context: CanvasRenderingContext2D, pixels: XyLayout['points'][number]): void {
  context.lineWidth = LINE_WIDTH;
  context.beginPath();
  pixels.forEach((pixel, i) => pixel && context[pixels[i - 1] ? 'lineTo' : 'moveTo'](...pixel));
  context.stroke();

  for (const [i, pixel] of pixels.entries()) {
    if (!pixel || (pixels.length > MARKERS_MAX && pixels[i + 1])) continue;

    context.beginPath();
    context.arc(...pixel, MARKER_RADIUS, 0, 2 * Math.PI);
    context.fill();
  }
}

/** Paints the points, and a faint line that shows their order. */
function paintCurve(context: CanvasRenderingContext2D, pixels: XyLayout['points'][number]): void {
  context.beginPath();
  pixels.forEach((pixel, i) => pixel && context[pixels[i - 1] ? 'lineTo' : 'moveTo'](...pixel));
  context.globalAlpha = 0.35;
  context.stroke();
  context.globalAlpha = 1;
  for (const pixel of pixels)
    if (pixel)
      context.fillRect(
        pixel[0] - DOT_RADIUS,
        pixel[1] - DOT_RADIUS,
        2 * DOT_RADIUS,
        2 * DOT_RADIUS,
      );
}
