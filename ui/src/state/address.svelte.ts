// The current route, kept in sync with the browser's address bar.

import type { Browser } from '../browser';
import { applyChange, baseOf, pathOf, type Route, routeOf, screenOf } from '../view/route';

/**
 * Checks whether Back should return from `next` to `route`: after a change of the page, and after
 * entering or leaving a replay or a zoom. Further zooming does not count, because one turn of the
 * wheel would add many entries. Nor does a change of the selection.
 */
function isNewView(route: Route, next: Route): boolean {
  const isOtherPage = next.page !== route.page || next.screen !== route.screen;
  const togglesReplay = (next.past === '') !== (route.past === '');
  const togglesZoom = next.subject === route.subject && Boolean(next.from) !== Boolean(route.from);

  return isOtherPage || togglesReplay || togglesZoom;
}

export class Address {
  route = $state.raw<Route>() as Route;
  /** Set by a form while it has unsaved changes. Leaving it then needs the user's answer. */
  hasUnsavedForm = false;
  /** The navigation that waits for that answer. */
  held = $state.raw<{ route: Route; isPush: boolean }>();
  private readonly base: string;

  constructor(private readonly browser: Pick<Browser, 'address' | 'show'>) {
    this.base = baseOf(browser.address());
    this.follow();
    // Undo the node's redirect.
    if (this.route.screen) this.go({});
  }

  /** Reads the route from the address bar, after the browser has gone back or forward. */
  follow = (): void => {
    const address = this.browser.address();
    const screen = screenOf(address, this.base);
    const route = { ...routeOf(address), ...(screen && { page: 'screens', screen }) };
    // The browser has already left the form's entry of its history, so that entry is added again.
    if (this.hold(route, false)) this.browser.show(pathOf(this.route, this.base), true);
    else this.route = route;
  };

  /** The replay time (UTC, ms), or undefined for live data. */
  get replayMs(): number | undefined {
    return Date.parse(this.route.past) || undefined;
  }

  /**
   * Navigates. A new view adds an entry to the browser's history, except in a kiosk, which rotates
   * its pages.
   */
  go(change: Partial<Route>): void {
    const next = applyChange(this.route, change);
    const isPush = !next.kiosk && isNewView(this.route, next);
    if (!this.hold(next, isPush)) this.show(next, isPush);
  }

  /** Leaves the unsaved form for the route that was held. */
  discardForm(): void {
    const { held } = this;
    [this.held, this.hasUnsavedForm] = [undefined, false];
    if (held) this.show(held.route, held.isPush);
  }

  /** Holds a navigation that would discard an unsaved form. Returns whether it has done so. */
  private hold(route: Route, isPush: boolean): boolean {
    const isHeld =
      this.hasUnsavedForm &&
      (['page', 'tab', 'subject', 'past'] as const).some((key) => route[key] !== this.route[key]);
    if (isHeld) this.held = { route, isPush };
    return isHeld;
  }

  private show(route: Route, isPush: boolean): void {
    this.browser.show(pathOf(route, this.base), isPush);
    this.route = route;
  }

  /** Returns the URL for a link that applies this change. */
  to(change: Partial<Route>): string {
    return pathOf(applyChange(this.route, change), this.base);
  }
}
