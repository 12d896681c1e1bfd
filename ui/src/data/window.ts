// Virtual scrolling for long tables. Rows have a fixed height, and only about one screen of them is
// rendered, however many there are.

/** Extra rows rendered beyond each edge, so that scrolling a few lines shows no gap. */
export const OVERSCAN = 6;

/**
 * Returns the rows [from, to) to render, given the scroll position and the view's height in pixels.
 */
export function rowsInView(
  scrollTop: number,
  viewHeight: number,
  rowHeight: number,
  count: number,
): { from: number; to: number } {
  const first = Math.floor(scrollTop / rowHeight) - OVERSCAN;
  const beyond = Math.ceil((scrollTop + viewHeight) / rowHeight) + OVERSCAN;
  const from = Math.max(0, Math.min(first, count));
  return { from, to: Math.max(from, Math.min(beyond, count)) };
}

/** Returns the nearest scroll position at which the row is fully visible. */
export function scrollToRow(
  row: number,
  scrollTop: number,
  viewHeight: number,
  rowHeight: number,
): number {
  const top = row * rowHeight;
  if (top < scrollTop) return top;
  return top + rowHeight > scrollTop + viewHeight ? top + rowHeight - viewHeight : scrollTop;
}
