// Keeps the second click of a double click from reaching another control than the first. The first
// click may have opened a panel, or replaced its own button. It covers every control of the page.

const CONTROLS = 'button, a, summary, input, label';

export function guardDoubleClicks(document: Document): void {
  let first: Element | null = null;

  function onclick(event: MouseEvent) {
    const control = event.target instanceof Element ? event.target.closest(CONTROLS) : null;
    if (event.detail <= 1) first = control;
    // A label passes its click on to its field.
    else if (control && control !== first && !first?.contains(control)) {
      event.preventDefault();
      event.stopPropagation();
    }
  }

  document.addEventListener('click', onclick, { capture: true });
}
