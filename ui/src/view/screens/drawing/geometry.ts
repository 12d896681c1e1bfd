// Positions and sizes in a drawing, in percent of its width and height. This module does no I/O.

import type { DrawingItem, DrawingPoint } from '../../../gen/labkeeper/v1/screen_pb.js';
import { specOf } from './symbols';

export interface Point {
  x: number;
  y: number;
}

/** The spacing of the grid, and the step when snapping is off. */
export const GRID = 2;
export const FINE = 0.25;
/**
 * A new corner that is this close to a horizontal or vertical line from the previous corner is
 * placed on that line.
 */
const ALIGN_DISTANCE = 4;

const clamp = (value: number, min = 0, max = 100) => Math.max(min, Math.min(max, value));
const roundTo = (value: number, step: number) => Math.round(value / step) * step;

export function snapped({ x, y }: Point, step: number): Point {
  return { x: clamp(roundTo(x, step)), y: clamp(roundTo(y, step)) };
}

export const corner = ({ x, y }: Point): DrawingPoint => ({
  $typeName: 'labkeeper.v1.DrawingPoint',
  x,
  y,
});

/**
 * Returns an item's size in a card of this many columns. The height is 0 if it follows from the
 * width.
 */
export function sizeOf(
  { symbol, width, height }: DrawingItem,
  columns: number,
): { width: number; height: number } {
  const spec = specOf(symbol);
  return { width: width || spec.width / columns, height: spec.height ? height || spec.height : 0 };
}

/** Returns an item's centre. For a pipe, this is the middle of its first section. */
export function centreOf(item: DrawingItem): Point {
  const [from = item, to = from] = item.points;
  return { x: (from.x + to.x) / 2, y: (from.y + to.y) / 2 };
}

/**
 * Moves an item and snaps it to the grid. A pipe keeps its shape, and stops when one of its corners
 * reaches an edge.
 */
export function moved(item: DrawingItem, by: Point, step: number): DrawingItem {
  if (item.points.length === 0)
    return { ...item, ...snapped({ x: item.x + by.x, y: item.y + by.y }, step) };
  const limited = (axis: keyof Point) => {
    const values = item.points.map((point) => point[axis]);
    return clamp(roundTo(by[axis], step), -Math.min(...values), 100 - Math.max(...values));
  };
  const [x, y] = [limited('x'), limited('y')];
  return {
    ...item,
    points: item.points.map((point) => corner({ x: point.x + x, y: point.y + y })),
  };
}

/** Moves one corner of a pipe. */
export function withMovedCorner(
  item: DrawingItem,
  index: number,
  by: Point,
  step: number,
): DrawingItem {
  const move = ({ x, y }: Point) => corner(snapped({ x: x + by.x, y: y + by.y }, step));
  return { ...item, points: item.points.map((point, at) => (at === index ? move(point) : point)) };
}

/** Moves an item's lower right corner. The centre stays in place. */
export function resized(item: DrawingItem, columns: number, by: Point, step: number): DrawingItem {
  const { width, height } = sizeOf(item, columns);
  const grown = (size: number, distance: number) => clamp(roundTo(size + 2 * distance, step), step);
  return { ...item, width: grown(width, by.x), height: height && grown(height, by.y) };
}

/** Returns the position of a pipe's next corner for a click at `at`. */
export function nextCorner(previous: Point | undefined, at: Point, step: number): Point {
  const point = snapped(at, step);
  if (!previous || step !== GRID) return point;
  const [dx, dy] = [Math.abs(point.x - previous.x), Math.abs(point.y - previous.y)];
  // The previous corner may itself have been aligned, so a second click at the same place can be
  // beside it.
  if (Math.max(dx, dy) <= ALIGN_DISTANCE) return previous;
  if (Math.min(dx, dy) > ALIGN_DISTANCE) return point;
  return dx < dy ? { ...point, x: previous.x } : { ...point, y: previous.y };
}

/** Returns a position for a new item that does not cover another item, if there is one. */
export function freePosition(items: readonly DrawingItem[]): Point {
  const candidates = [40, 72, 12].flatMap((y) => [50, 30, 70, 10, 90].map((x) => ({ x, y })));
  const isFree = ({ x, y }: Point) =>
    items.every(
      (item) => item.points.length > 0 || Math.abs(item.x - x) > 10 || Math.abs(item.y - y) > 14,
    );
  return candidates.find(isFree) ?? { x: 50, y: 50 };
}
