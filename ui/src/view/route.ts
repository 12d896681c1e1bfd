// Where somebody is in the page, and the address that says so. Pure.
//
//   https://lab.example/labkeeper/tags?of=cryo/chiller-1/flow&filter=cryo&window=1h
//   '------------ base ----------' page
//
// Every page is one step below the base and no deeper, so whatever the page refers to beside itself is found below any path of a reverse
// proxy, and the base can be told from any address. It knows nothing of which pages there are.

export interface Route {
  /** Name of a page; empty for the first. */
  page: string;
  /** Which of its parts, where it has several and shows one; empty for the first. */
  tab: string;
  /** What is looked at there: a tag, a device, an alarm. */
  subject: string;
  filter: string;
  /** By which column its table is ordered, with a minus before it for downwards; empty for the usual order. */
  sort: string;
  /** Which stretch of time. */
  window: string;
  /** Until which moment, such as "2026-12-17T16:24:07Z"; empty: now. */
  at: string;
  /** The past moment that every page shows, written alike; empty: now. */
  past: string;
  /** Whether it hangs on a wall: "1", or empty. */
  kiosk: string;
}

export const START: Route = { page: '', tab: '', subject: '', filter: '', sort: '', window: '', at: '', past: '', kiosk: '' };

/** What each part is called in an address. */
const NAMES = {
  tab: 'tab',
  subject: 'of',
  filter: 'filter',
  sort: 'sort',
  window: 'window',
  at: 'at',
  past: 'past',
  kiosk: 'kiosk',
} as const;

/** What the page's own files and the API are below, without a slash at the end. */
export function baseOf(address: string): string {
  return new URL('.', address).href.replace(/\/$/, '');
}

export function routeOf(address: string): Route {
  const { pathname, searchParams } = new URL(address);
  const part = (name: keyof typeof NAMES) => searchParams.get(NAMES[name]) ?? '';
  const page = pathname.slice(pathname.lastIndexOf('/') + 1);
  return {
    ...{ page, tab: part('tab'), subject: part('subject'), filter: part('filter'), sort: part('sort') },
    ...{ window: part('window'), at: part('at'), past: part('past'), kiosk: part('kiosk') },
  };
}

/** The address of a route, relative to any other. */
export function addressOf(route: Route): string {
  const names = Object.keys(NAMES) as (keyof typeof NAMES)[];
  const query = new URLSearchParams(names.flatMap((name) => (route[name] ? [[NAMES[name], route[name]]] : [])));
  // These need no disguise in a query, and names of tags, lists of them and times are full of them.
  const asked = String(query).replaceAll('%2F', '/').replaceAll('%2C', ',').replaceAll('%3A', ':');
  return `./${route.page}${asked && '?'}${asked}`;
}

/** A time (UTC, ms) as an address says it: to the second, and not before what happened then. */
export function momentOf(ms: number): string {
  return `${new Date(Math.ceil(ms / 1_000) * 1_000).toISOString().slice(0, 19)}Z`;
}

/** Where a change leads: another page begins with nothing chosen on it, at the same moment, and on the same wall. */
export function changed(route: Route, change: Partial<Route>): Route {
  const stays = change.page === undefined || change.page === route.page;
  return { ...(stays ? route : { ...START, past: route.past, kiosk: route.kiosk }), ...change };
}
