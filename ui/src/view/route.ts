// Converts between the UI's route and its URL. This module does no I/O.
//
//   https://lab.example/labkeeper/tags?of=cryo/chiller-1/flow&filter=cryo&window=1h
//   '------------ base ----------' page
//
// The UI always loads exactly one level below the base. Relative URLs therefore work under any path
// of a reverse proxy, and the base can be derived from the first URL. The address bar shows a
// screen as `screens/NAME`, which the node redirects to `screens?screen=NAME`.

export interface Route {
  /** Name of a page; empty for the first. */
  page: string;
  /** The name of the screen on the page `screens`. Absent for the list of screens. */
  screen?: string;
  /** The page's tab. Empty for the first. */
  tab: string;
  /** The selected tag, device or alarm. */
  subject: string;
  filter: string;
  /** The table's sort column, prefixed with a minus for descending order. Empty for the default. */
  sort: string;
  /** The length of the time span. */
  window: string;
  /** The end of the time span, such as "2026-12-17T16:24:07Z". Empty for the present. */
  at: string;
  /**
   * The start and the end of a zoomed trend, in the same format. They take precedence over `window`
   * and `at`. The logbook has days here.
   */
  from?: string;
  to?: string;
  /** The replay time for all pages, in the same format. Empty for live data. */
  past: string;
  /** "1" for kiosk mode, otherwise empty. */
  kiosk: string;
}

export const START: Route = {
  page: '',
  tab: '',
  subject: '',
  filter: '',
  sort: '',
  window: '',
  at: '',
  past: '',
  kiosk: '',
};

/** The URL parameter for each field. */
const PARAMS = {
  tab: 'tab',
  subject: 'of',
  filter: 'filter',
  sort: 'sort',
  window: 'window',
  at: 'at',
  from: 'from',
  to: 'to',
  past: 'past',
  kiosk: 'kiosk',
} as const;

/** Returns the base URL of the UI's files and the API, without a trailing slash. */
export function baseOf(address: string): string {
  return new URL('.', address).href.replace(/\/$/, '');
}

export function routeOf(address: string): Route {
  const { pathname, searchParams } = new URL(address);
  const part = (name: keyof typeof PARAMS) => searchParams.get(PARAMS[name]) ?? '';
  const page = pathname.slice(pathname.lastIndexOf('/') + 1);
  return {
    ...{
      page,
      tab: part('tab'),
      subject: part('subject'),
      filter: part('filter'),
      sort: part('sort'),
    },
    ...{ window: part('window'), at: part('at'), past: part('past'), kiosk: part('kiosk') },
    // Version 0.5 had a page of its own for this tab, and users have bookmarks of it.
    ...(page === 'versions' && { page: 'configure', tab: 'versions' }),
    ...((part('from') || part('to')) && { from: part('from'), to: part('to') }),
  };
}

/** Returns a route's URL, relative to any other page. */
export function addressOf(route: Route): string {
  const names = Object.keys(PARAMS) as (keyof typeof PARAMS)[];
  const query = new URLSearchParams(
    names.flatMap((name) => (route[name] ? [[PARAMS[name], route[name]]] : [])),
  );
  // These characters need no escaping in a query, and are common in tag names, lists and times.
  const readable = String(query)
    .replaceAll('%2F', '/')
    .replaceAll('%2C', ',')
    .replaceAll('%3A', ':');
  return `./${route.page}${readable && '?'}${readable}`;
}

/**
 * Returns the path and query that the address bar shows for a route. `base` is the result of
 * `baseOf`.
 */
export function pathOf(route: Route, base: string): string {
  const page = route.screen ? `screens/${encodeURIComponent(route.screen)}` : route.page;
  return (
    new URL(`${base}/`).pathname.replace(/^\/+/, '/') +
    addressOf({ ...route, page }).slice('./'.length)
  );
}

/** Returns the name of the screen in a URL of either form, or an empty string. */
export function screenOf(address: string, base: string): string {
  const { pathname, searchParams } = new URL(address);
  const [page, name] = pathname.slice(new URL(`${base}/`).pathname.length).split('/');
  return page === 'screens' ? (name ?? searchParams.get('screen') ?? '') : '';
}

/**
 * Formats a time (UTC, ms) for a URL. It rounds up to a second, so that a replay includes the event
 * at that time.
 */
export function formatUrlTime(ms: number): string {
  return `${new Date(Math.ceil(ms / 1_000) * 1_000).toISOString().slice(0, 19)}Z`;
}

/**
 * Applies a change to a route. Going to another page or screen resets everything but the replay
 * time and kiosk mode.
 */
export function applyChange(route: Route, change: Partial<Route>): Route {
  const isSamePage =
    change.page === undefined || (change.page === route.page && change.screen === route.screen);
  return {
    ...(isSamePage ? route : { ...START, past: route.past, kiosk: route.kiosk }),
    ...change,
  };
}
