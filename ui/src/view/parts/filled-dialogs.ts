// Keeps Escape from discarding what a user has entered in a dialog. It covers every <dialog> of the
// page. Such a dialog is then left through its buttons. A click beside a dialog never closes it.
//
// A dialog that loses nothing when it closes has the attribute `data-keeps-input`.

/** `style.css` shows a hint for a dialog with this attribute. */
const HINT_ATTRIBUTE = 'data-escape-refused';

export function guardFilledDialogs(document: Document): void {
  const filled = new WeakSet<Element>();

  const dialogOf = ({ target }: Event) =>
    target instanceof Element ? target.closest('dialog') : null;

  function oninput(event: Event) {
    const dialog = dialogOf(event);
    if (!dialog || dialog.hasAttribute('data-keeps-input')) return;

    filled.add(dialog);
    dialog.removeAttribute(HINT_ATTRIBUTE);
  }

  function keepOpen(event: Event) {
    // The focus is on the body after the focused element has been removed.
    const dialog = dialogOf(event) ?? [...document.querySelectorAll('dialog[open]')].at(-1);
    if (!dialog || !filled.has(dialog)) return;

    event.preventDefault();
    dialog.setAttribute(HINT_ATTRIBUTE, '');
  }

  function onclose(event: Event) {
    const dialog = dialogOf(event);
    if (!dialog) return;

    filled.delete(dialog);
    dialog.removeAttribute(HINT_ATTRIBUTE);
  }

  // Dialogs stop their keys from bubbling, and `cancel` and `close` never bubble.
  const capture = { capture: true };
  document.addEventListener('input', oninput, capture);
  document.addEventListener('close', onclose, capture);
  // A browser ignores a refusal of the second `cancel`, so the key itself is refused too.
  document.addEventListener('keydown', (key) => key.key === 'Escape' && keepOpen(key), capture);
  document.addEventListener(
    'cancel',
    (event) => event.target instanceof HTMLDialogElement && keepOpen(event),
    capture,
  );
}
