import { expect, it } from 'vitest';
import { guardDoubleClicks } from './double-click';

it('the second click of a double click reaches only the control of the first', () => {
  guardDoubleClicks(document);
  const clicked: string[] = [];
  const [set, confirm] = ['Set', 'Confirm'].map((name) => {
    const button = document.body.appendChild(document.createElement('button'));
    button.addEventListener('click', () => clicked.push(name));
    return (detail: number) =>
      button.dispatchEvent(new MouseEvent('click', { detail, bubbles: true }));
  });

  set?.(1);
  confirm?.(2);
  confirm?.(1);
  confirm?.(2);
  expect(clicked).toEqual(['Set', 'Confirm', 'Confirm']);
});
