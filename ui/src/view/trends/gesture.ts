// Interprets the pointers on a plot, from the first press to the last release. This module does no
// I/O.
//
//   one pointer     click, or after a few pixels: select a span (mouse), or pan (touch, Shift, middle button)
//   two pointers    pinch

import type { Span } from '../../data/series';
import { panned, timeAt, zoomed } from './period';

/**
 * A pointer must move this many pixels to start a drag. A click on a touchpad moves it by a few.
 */
export const DRAG_PIXELS_MIN = 6;
/**
 * Scrolling by this many pixels doubles or halves a range. One notch of a wheel is about 100
 * pixels.
 */
const WHEEL_PIXELS = 300;

/** Returns the pixels for each unit of a wheel event. Some browsers count lines. */
export function wheelPixels({ deltaMode }: Pick<WheelEvent, 'deltaMode'>): number {
  return deltaMode === 0 ? 1 : 33;
}

/** Returns the factor by which a wheel event lengthens a range. */
export function wheelFactor(event: Pick<WheelEvent, 'deltaMode' | 'deltaY'>): number {
  return 2 ** ((event.deltaY * wheelPixels(event)) / WHEEL_PIXELS);
}

export class Gesture {
  /** The span to show while the user pans or pinches. */
  preview: Span | undefined;
  /** The span that the user is selecting. */
  selection: Span | undefined;

  /** Positions from 0 (left) to 1, by pointer id. */
  private readonly pointers = new Map<number, { start: number; now: number }>();

  constructor(
    private span: Span,
    private readonly pixels: number,
    private readonly isPan: boolean,
  ) {}

  /** The span to show when the gesture ends, or undefined for a click. */
  get result(): Span | undefined {
    return this.preview ?? this.selection;
  }

  press(id: number, position: number): void {
    this.restart();
    this.pointers.set(id, { start: position, now: position });
  }

  move(id: number, position: number): void {
    const pointer = this.pointers.get(id);
    if (!pointer) return;
    pointer.now = position;
    const [a = pointer, b] = this.pointers.values();
    const isDrag = Math.abs(a.now - a.start) * this.pixels >= DRAG_PIXELS_MIN;
    if (b) {
      const distance = (from: number, to: number) =>
        Math.max(Math.abs(to - from), DRAG_PIXELS_MIN / this.pixels);
      const factor = distance(a.start, b.start) / distance(a.now, b.now);
      this.preview = zoomed(this.span, factor, (a.start + b.start) / 2, (a.now + b.now) / 2);
    } else if (this.isPan) {
      if (isDrag || this.preview) this.preview = panned(this.span, a.start - a.now);
    } else {
      const [from = 0, to = 0] = [a.start, a.now]
        .map((end) => timeAt(this.span, Math.max(0, Math.min(1, end))))
        .sort((x, y) => x - y);
      this.selection = isDrag ? { from, to } : undefined;
    }
  }

  /** Returns whether this was the last pointer. */
  release(id: number): boolean {
    this.pointers.delete(id);
    this.restart();
    return this.pointers.size === 0;
  }

  /**
   * Continues from the current view, so that the plot does not jump when a finger is added or
   * lifted.
   */
  private restart(): void {
    this.span = this.preview ?? this.span;
    for (const pointer of this.pointers.values()) pointer.start = pointer.now;
  }
}
