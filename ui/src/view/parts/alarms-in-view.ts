// Tracks the alarms that a page shows in the visible part of the window, so that a phone's alarm
// line does not repeat one of them.

import type { Attachment } from 'svelte/attachments';
import { SvelteMap } from 'svelte/reactivity';

/** An element counts as visible from this fraction of its area. */
const VISIBLE_FRACTION = 0.5;

const inView = new SvelteMap<Element, string>();

/** Marks an element as showing an alarm with its Acknowledge button. */
export function showsAlarm(alarm: string): Attachment {
  return (element) => {
    const update = (entries: IntersectionObserverEntry[]) => {
      if ((entries.at(-1)?.intersectionRatio ?? 0) >= VISIBLE_FRACTION) inView.set(element, alarm);
      else inView.delete(element);
    };
    const observer = new IntersectionObserver(update, { threshold: VISIBLE_FRACTION });
    observer.observe(element);
    return () => {
      observer.disconnect();
      inView.delete(element);
    };
  };
}

export function isInView(alarm: string): boolean {
  return [...inView.values()].includes(alarm);
}
