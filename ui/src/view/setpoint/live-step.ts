// Gives the step of a write from the live values of the page.

import { readbackTagOf, type Step, stepTo } from '../../command/step';
import type { Value } from '../../gen/labkeeper/v1/value_pb.js';
import type { AppState } from '../../state/page.svelte';

/** Returns the device's value, from the readback tag if the tag itself cannot be read. */
export function measuredValue(page: AppState, tag: string): Value | undefined {
  const { store } = page.tags;
  return store.goodValueOf(tag) ?? store.goodValueOf(readbackTagOf(tag, page.config.tagOf(tag)));
}

/** A derived value that calls this follows the device, with each tick of the site's clock. */
export function liveStep(page: AppState, tag: string, target: Value): Step {
  void [page.site.ms, page.tags.snapshots];

  const measured = page.site.link.phase === 'live' ? measuredValue(page, tag) : undefined;
  return stepTo(target, measured, page.tags.readingOf(tag), page.config.tagOf(tag));
}
