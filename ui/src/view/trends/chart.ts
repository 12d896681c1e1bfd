// Draws one lane with uPlot, which lays out the canvas and paints the axes, the grid and the
// curves.
//
// All of uPlot's scales run from 0 to 1, and values are converted to positions here. Its own scales
// ignore a range narrower than 1e-16, and draw a value at or below 0 on a logarithmic axis as if it
// were positive. The paths come from rows with a start and an end, because the traces of a lane
// have different sample times.

import uPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import { heightOf } from '../../data/axis';
import type { Row, Span } from '../../data/series';
import { zoneLabel } from '../../format/time';
import { type Area, paintBackground, paintForeground } from './annotations';
import { fontOf, hueOf, resolveColour, token } from './palette';
import { type Tick, timeTicks, valueTicks } from './ticks';
import { type Curve, curvesOf, type Lane, type ValueAxis } from './value-axis';

/**
 * The space to the left and right of the plot area, in pixels. All lanes of a plot have the same,
 * so that their times line up.
 */
export type Margins = readonly [left: number, right: number];

export interface Frame {
  lane: Lane;
  span: Span;
  width: number;
  height: number;
  margins: Margins;
  /** Whether the time axis has labels. Only the last lane's has. */
  hasTimes: boolean;
}

/** Sizes in pixels. The padding leaves room for half a label above and below the plot area. */
export const PADDING = 7;
export const TIME_AXIS_HEIGHT = 22;
const UNIT_WIDTH = 16;
const TICK_LENGTH = 4;
const CHARACTER_WIDTH = 7;
/** A longer label would take too much of a phone's width. */
const LABEL_CHARACTERS_MAX = 16;

const titleOf = ({ unit, isLog }: ValueAxis) => [unit, isLog && 'log'].filter(Boolean).join(', ');
const isDrawn = ({ curves }: ValueAxis) => curves.length > 0;

/** Returns the margins that fit the axis labels of all lanes. */
export function marginsOf(lanes: readonly Lane[]): Margins {
  const widthOf = (axis: ValueAxis) => {
    // The labels depend on the lane's height, so both a low and a high lane are measured.
    const lengths = [60, 400]
      .flatMap((pixels) => valueTicks(axis, pixels))
      .map(({ text }) => text.length);
    return (
      UNIT_WIDTH +
      3 * TICK_LENGTH +
      CHARACTER_WIDTH * Math.min(LABEL_CHARACTERS_MAX, Math.max(3, ...lengths))
    );
  };
  const axes = lanes.flatMap(({ axes }) => axes).filter(isDrawn);
  const margin = (isRight: boolean, least: number) =>
    Math.max(least, ...axes.filter((axis) => axis.isRight === isRight).map(widthOf));
  return [margin(false, 45), margin(true, 8)];
}

export class Chart {
  private plot: uPlot | undefined;
  private frame!: Frame;
  private ticks: Record<string, Tick[]> = {};
  /** The options that uPlot cannot change after it is created. */
  private layout = '';

  constructor(private readonly element: HTMLElement) {}

  draw(frame: Frame): void {
    const { lane, span, width, height, margins, hasTimes } = (this.frame = frame);
    const plotHeight = height - PADDING - (hasTimes ? TIME_AXIS_HEIGHT : PADDING);
    const plotWidth = width - margins[0] - margins[1];
    // A label near an end of the time axis would be cut off, or would overprint the name of the
    // zone.
    const fits = ({ position, text }: Tick) =>
      Math.min(position * plotWidth + 8, (1 - position) * plotWidth + margins[1]) >
      3.5 * text.length;
    this.ticks = {
      x: timeTicks(span, plotWidth).map((tick) =>
        hasTimes && fits(tick) ? tick : { ...tick, text: '' },
      ),
    };
    for (const axis of lane.axes) this.ticks[scaleOf(axis)] = valueTicks(axis, plotHeight);
    const axes = lane.axes.map((axis) => [
      axis.isRight,
      titleOf(axis),
      axis.curves.map(({ index }) => index),
    ]);
    const layout = JSON.stringify([axes, margins, hasTimes, token('panel')]);
    if (this.plot && layout === this.layout) {
      this.plot.redraw(true, true);
      if (this.plot.width !== width || this.plot.height !== height)
        this.plot.setSize({ width, height });
      return;
    }
    this.destroy();
    this.layout = layout;
    const options = this.options();
    this.plot = new uPlot(
      options,
      options.series.map(() => [0, 1]) as uPlot.AlignedData,
      this.element,
    );
  }

  destroy(): void {
    this.plot?.destroy();
    this.plot = undefined;
  }

  private options(): uPlot.Options {
    const { lane, width, height, margins, hasTimes } = this.frame;
    const axes = lane.axes.filter(isDrawn);
    const unitScale = (): uPlot.Scale => ({ time: false, range: [0, 1] });
    const paddingOf = (isRight: boolean) =>
      axes.some((axis) => axis.isRight === isRight) ? 0 : margins[isRight ? 1 : 0];
    const valueAxis = (axis: ValueAxis, i: number): uPlot.Axis => ({
      ...this.axis(scaleOf(axis), i === 0, true),
      ...{ side: axis.isRight ? 1 : 3, size: margins[axis.isRight ? 1 : 0] - UNIT_WIDTH },
      ...{ label: titleOf(axis), labelSize: UNIT_WIDTH, labelFont: fontOf(11) },
    });
    return {
      ...{ width, height, legend: { show: false }, cursor: { show: false } },
      padding: [PADDING, paddingOf(true), hasTimes ? 0 : PADDING, paddingOf(false)],
      scales: { x: unitScale(), left: unitScale(), right: unitScale() },
      axes: [
        { ...this.axis('x', true, hasTimes), size: hasTimes ? TIME_AXIS_HEIGHT : 0 },
        ...axes.map(valueAxis),
      ],
      series: [
        {},
        ...axes.flatMap((axis) =>
          axis.curves.flatMap(({ index }) => this.series(scaleOf(axis), index)),
        ),
      ],
      hooks: {
        drawClear: [(plot) => this.clear(plot)],
        drawAxes: [(plot) => this.paint(plot, paintBackground)],
        draw: [
          (plot) => this.paint(plot, paintForeground),
          (plot) => this.paint(plot, this.paintZone),
        ],
      },
    };
  }

  private axis(scale: string, hasGrid: boolean, hasTicks: boolean): uPlot.Axis {
    const ticks = () => this.ticks[scale] ?? [];
    const shortened = ({ text }: Tick) =>
      text.length > LABEL_CHARACTERS_MAX ? `${text.slice(0, LABEL_CHARACTERS_MAX - 1)}…` : text;
    return {
      ...{ scale, stroke: token('ink2'), font: fontOf(11), gap: 3, space: 1 },
      splits: () => ticks().map(({ position }) => position),
      values: () => ticks().map(shortened),
      grid: { show: hasGrid, stroke: token('track'), width: 1 },
      ticks: { show: hasTicks, stroke: token('normal'), width: 1, size: TICK_LENGTH },
      border: { show: true, stroke: token('normal'), width: 1 },
    };
  }

  /**
   * Returns uPlot's series for one curve: the band from minimum to maximum, the setpoint, the
   * uncertain values and the good values.
   */
  private series(scale: string, index: number): uPlot.Series[] {
    const colour = resolveColour(hueOf(index));
    const part = (style: uPlot.Series, rowsOf: (curve: Curve) => readonly Row[]): uPlot.Series => ({
      ...{ scale, points: { show: false }, pxAlign: 0, ...style },
      paths: (plot) => {
        const { lane, span } = this.frame;
        const axis = lane.axes.find((each) => scaleOf(each) === scale);
        const curve = curvesOf(lane).find((each) => each.index === index);
        if (!axis || !curve) return null;
        const path = pathOf(rowsOf(curve), span, axis, plot.bbox, style.fill !== undefined);
        return style.fill ? { fill: path } : { stroke: path };
      },
    });
    const dash = (...lengths: number[]) => lengths.map((length) => length * uPlot.pxRatio);
    const setpointColour = this.frame.lane.traces.length > 1 ? colour : token('setpoint');
    return [
      part({ fill: colour, alpha: 0.22, width: 0 }, ({ rows }) =>
        rows.filter(({ min, max }) => max > min),
      ),
      part({ stroke: setpointColour, width: 1, dash: dash(5, 3) }, ({ commanded }) => commanded),
      part({ stroke: colour, width: 1.5, dash: dash(1.5, 3) }, ({ rows }) =>
        rows.filter(({ isUncertain }) => isUncertain),
      ),
      part({ stroke: colour, width: 1.5, cap: 'round' }, ({ rows }) =>
        rows.filter(({ isUncertain }) => !isUncertain),
      ),
    ];
  }

  /** Fills the canvas, so that it is legible in forced colours and in an exported image. */
  private clear({ ctx }: uPlot): void {
    ctx.save();
    ctx.fillStyle = token('panel');
    ctx.fillRect(0, 0, ctx.canvas.width, ctx.canvas.height);
    ctx.restore();
  }

  /**
   * Runs a painter in CSS pixels. uPlot caches the context's styles, so they are restored
   * afterwards.
   */
  private paint({ ctx, bbox }: uPlot, painter: (area: Area, lane: Lane, span: Span) => void): void {
    const ratio = uPlot.pxRatio;
    ctx.save();
    ctx.setTransform(ratio, 0, 0, ratio, bbox.left, bbox.top);
    ctx.lineWidth = 1;
    ctx.setLineDash([]);
    painter(
      { context: ctx, width: bbox.width / ratio, height: bbox.height / ratio },
      this.frame.lane,
      this.frame.span,
    );
    ctx.restore();
  }

  private paintZone = ({ context, height }: Area): void => {
    const { hasTimes, margins, span } = this.frame;
    if (!hasTimes) return;
    Object.assign(context, {
      font: fontOf(11),
      fillStyle: token('ink2'),
      textAlign: 'left',
      textBaseline: 'top',
    });
    context.fillText(zoneLabel(span.to), -margins[0], height + TICK_LENGTH + 3, margins[0] - 10);
  };
}

function scaleOf({ isRight }: ValueAxis): string {
  return isRight ? 'right' : 'left';
}

/**
 * Returns a step line through the rows, or with `isBand` the area between their minima and maxima.
 */
function pathOf(
  rows: readonly Row[],
  span: Span,
  axis: ValueAxis,
  { left, top, width, height }: uPlot.BBox,
  isBand: boolean,
): Path2D {
  // A canvas drops a path with huge coordinates, so positions are limited to a little outside the
  // area, where uPlot clips them.
  const near = (position: number) => (position > -0.1 ? Math.min(1.1, position) : -0.1);
  const x = (time: number) => left + width * near((time - span.from) / (span.to - span.from));
  const y = (value: number) => top + height * (1 - near(heightOf(value, axis)));
  const path = new Path2D();
  let previousEnd = NaN;
  for (const { from, to, value, min, max } of rows) {
    if (isBand) path.rect(x(from), y(max), x(to) - x(from), y(min) - y(max));
    else {
      path[previousEnd === from ? 'lineTo' : 'moveTo'](x(from), y(value));
      path.lineTo(Math.max(x(to), x(from) + 0.01), y(value));
    }
    previousEnd = to;
  }
  return path;
}
