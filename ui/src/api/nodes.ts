// HTTP calls with failover. Any node can answer, so a call moves to the next node if one is dead,
// slow or returns a 5xx status.
//
// Retrying is safe because queries change nothing and commands are idempotent by id. A request
// without an id goes to only one node.

import { isSecureUrl } from '../access/secure-url';

/** A non-2xx response from a node, with its error body. */
export class Refusal extends Error {
  constructor(
    readonly status: number,
    readonly body: unknown,
  ) {
    super(`HTTP ${status}`);
  }
}

/** No node answered. */
export class Unreachable extends Error {
  constructor(readonly tried: readonly string[]) {
    super(tried.length === 0 ? 'no node is known' : `no answer from ${tried.join(', ')}`);
  }
}

/** The dependencies of a call. */
export interface Caller {
  fetch: typeof fetch;
  /**
   * The nodes to try, in order: the leader first, which saves a hop, then the node that served the
   * UI.
   */
  urls(): readonly string[];
  /** The user's authentication state. */
  access?: { token: string; isLocked: boolean; isRemote: boolean; onUnauthorized(): void };
}

/**
 * A request. `path` is relative to the node's URL, without a leading slash. `waitMs` is how long
 * the node may take to process it.
 */
export interface Call {
  method: 'GET' | 'POST';
  path: string;
  body?: unknown;
  waitMs?: number;
  /**
   * Set for requests that are not idempotent. Only the first node is tried, and the user decides
   * what to do if the response is lost.
   */
  noRetry?: boolean;
  /** Send only to this node. */
  at?: string;
  /** Overrides the user's token. Empty sends none. */
  token?: string;
  /** Return the body as text instead of parsed JSON. */
  isText?: boolean;
  /** Return the body as an `ArrayBuffer`. */
  isBinary?: boolean;
  /** Return the body as a `Blob`. */
  isFile?: boolean;
}

/**
 * A node counts as dead if its response is this late, in ms: five round trips of a slow network
 * (200 ms).
 */
export const ANSWER_MS_MAX = 1_000;
/**
 * Timeout for the body of a response that has started, in ms: 2 MB (10,000 tags) at 1 Mbit/s. A
 * slow link must not look like a dead node.
 */
const BODY_MS_MAX = 20_000;
/** The same timeout for an array: 32 MiB at 5 Mbit/s. */
const BINARY_MS_MAX = 60_000;

/**
 * The routes that the remote view serves. In that view, any other GET is not sent and returns an
 * empty response.
 */
const REMOTE_ROUTES =
  /^api\/v1\/(access\/me|tags|alarms|cluster|screens|screens\/get|images)(\?|$)/;
/** A lagging node returns this code for a session that has just started. */
const UNKNOWN_TOKEN = 'LAB8002';

/**
 * Returns the response as parsed JSON. Throws `Refusal` if a node rejects the call, and
 * `Unreachable` if no node responds.
 */
export async function callAny({ fetch, urls, access }: Caller, call: Call): Promise<unknown> {
  const usesOwnToken = call.token === undefined;
  if (usesOwnToken && access?.isLocked)
    throw new Refusal(401, { message: 'You are not logged in.' });
  if (access?.isRemote && call.method === 'GET' && !REMOTE_ROUTES.test(call.path)) return {};
  const token = call.token ?? access?.token ?? '';
  const isSecret = token !== '' || call.path.endsWith('/login');
  const candidates = (call.at ? [call.at] : urls()).filter((url) => !isSecret || isSecureUrl(url));
  const tried: string[] = [];
  let lastRefusal: Refusal | undefined;
  for (const url of new Set(call.noRetry ? candidates.slice(0, 1) : candidates)) {
    tried.push(url);
    try {
      return await callOne(fetch, url, { ...call, token });
    } catch (error) {
      if (!(error instanceof Refusal)) continue;
      if (usesOwnToken && error.status === 401) access?.onUnauthorized();
      // After a 5xx, another node may succeed. After a 4xx, every node would respond the same.
      if (error.status < 500 && (error.body as { code?: string } | null)?.code !== UNKNOWN_TOKEN)
        throw error;
      lastRefusal = error;
    }
  }
  throw lastRefusal ?? new Unreachable(tried);
}

async function callOne(
  fetch: Caller['fetch'],
  url: string,
  { method, path, body, token, isText, isBinary, isFile, waitMs = 0 }: Call,
): Promise<unknown> {
  const abort = new AbortController();
  const abortAfter = (ms: number) => setTimeout(() => abort.abort(), ms);
  let timer = abortAfter(waitMs + ANSWER_MS_MAX);
  try {
    const response = await fetch(`${url}/${path}`, {
      method,
      headers: {
        ...(body !== undefined && { 'content-type': 'application/json' }),
        ...(token && tokenHeader(url, token)),
      },
      ...(body !== undefined && { body: JSON.stringify(body) }),
      signal: abort.signal,
    });
    clearTimeout(timer);
    // An export can have any length.
    if (isFile && response.ok) return await response.blob();
    if (!isText) timer = abortAfter(isBinary ? BINARY_MS_MAX : BODY_MS_MAX);
    if (isBinary && response.ok) return await response.arrayBuffer();
    const text = await response.text();
    if (!response.ok) throw new Refusal(response.status, tryParseJson(text));
    return isText ? text : JSON.parse(text);
  } finally {
    clearTimeout(timer);
  }
}

/**
 * A proxy in front of the UI's own origin may need `authorization` for its password. Other nodes
 * may be too old to read another header.
 */
function tokenHeader(url: string, token: string): Record<string, string> {
  return `${url}/`.startsWith(`${globalThis.location?.origin}/`)
    ? { 'labkeeper-token': token }
    : { authorization: `Bearer ${token}` };
}

/** Parses JSON if possible. A proxy may respond with something else. */
function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}
