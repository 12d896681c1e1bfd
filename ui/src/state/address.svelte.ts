// The current route, kept in sync with the browser's address bar.

import type { Browser } from '../browser';
import { applyChange, baseOf, pathOf, type Route, routeOf, screenOf } from '../view/route';

export class Address {
  route = $state.raw<Route>() as Route;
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
    this.route = { ...routeOf(address), ...(screen && { page: 'screens', screen }) };
  };

  /** The replay time (UTC, ms), or undefined for live data. */
  get replayMs(): number | undefined {
    return Date.parse(this.route.past) || undefined;
  }

  /**
   * Navigates. Changing the page, or entering or leaving replay, adds an entry to the browser's history. Changing a selection does not, nor
   * does a kiosk's page rotation.
   */
  go(change: Partial<Route>): void {
    const next = applyChange(this.route, change);
    const isOtherPage = next.page !== this.route.page || next.screen !== this.route.screen;
    const isPush = !next.kiosk && (isOtherPage || (next.past === '') !== (this.route.past === ''));
    this.browser.show(pathOf(next, this.base), isPush);
    this.route = next;
  }

  /** Returns the URL for a link that applies this change. */
  to(change: Partial<Route>): string {
    return pathOf(applyChange(this.route, change), this.base);
  }
}
