// Keeps a banner from moving the Confirm button below it.

import type { AppState } from '../../state/page.svelte';

/** Returns an attachment that fixes an element's height while a write is in review. A longer text then scrolls. */
export const steadyHeight =
  (page: AppState) =>
  (element: HTMLElement): void => {
    const isReviewing = [...page.commands.flows.values()].some(({ stage }) => stage === 'review');
    element.style.height = isReviewing ? `${element.getBoundingClientRect().height}px` : '';
    element.style.overflowY = isReviewing ? 'auto' : '';
  };
