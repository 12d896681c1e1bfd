// Keeps changing content from moving the Confirm button below it.

/** An attachment that fixes an element's present height. Longer content then scrolls. */
export function steadyHeight(element: HTMLElement): () => void {
  Object.assign(element.style, {
    height: `${element.getBoundingClientRect().height}px`,
    overflowY: 'auto',
    overflowAnchor: 'none',
  });
  return () => void Object.assign(element.style, { height: '', overflowY: '', overflowAnchor: '' });
}
