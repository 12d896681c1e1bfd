// Asking the cluster over HTTP: any node answers, so a call goes to the next one when a node is dead, slow or says that it cannot.
//
// That is only sound because asking twice does no harm: queries change nothing, and a command carries its own id. What has none is asked of
// one node. It knows nothing of what is asked.

import { isPrivate } from '../access/private';

/** A node's answer that is not 2xx, with what it said about the reason. */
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

/** What a call needs from its surroundings. */
export interface Caller {
  fetch: typeof fetch;
  /** Where to ask, in this order: the leader saves a hop, the page's own node comes next. */
  urls(): readonly string[];
  /** Who asks. */
  access?: { token: string; isLocked: boolean; isRemote: boolean; doubt(): void };
}

/** A request; its path is below the node's address, and begins with no slash. `waitMs` is how long the node itself may take before it answers. */
export interface Call {
  method: 'GET' | 'POST';
  path: string;
  body?: unknown;
  waitMs?: number;
  /** Whether asking twice could do it twice: then only the first node is asked, and a lost answer is for a person to judge. */
  isOnce?: boolean;
  /** The one node to ask. */
  at?: string;
  /** In place of the page's own; empty for none. */
  token?: string;
  /** Whether the answer is wanted as it comes, and not as parsed JSON. */
  isText?: boolean;
}

/** A node that has not answered so long after it should have, in ms, is taken for dead: five round trips of a slow network (200 ms). */
export const ANSWER_MS_MAX = 1_000;
/** Longest time for the rest of an answer that has begun, in ms: 2 MB, as 10,000 tags may take, at 1 Mbit/s. A slow line is no dead node. */
const REST_MS_MAX = 20_000;

/** What the remote view has. Any other question is answered here, with nothing. */
const REMOTE = /^api\/v1\/(access\/me|tags|alarms|cluster)(\?|$)/;
/** A node that lags says this of a session that has just begun. */
const UNKNOWN_TOKEN = 'LAB8002';

/** The answer as parsed JSON. Throws `Refusal` when a node decided against it, `Unreachable` when none could. */
export async function callAny({ fetch, urls, access }: Caller, call: Call): Promise<unknown> {
  const isOwn = call.token === undefined;
  if (isOwn && access?.isLocked) throw new Refusal(401, { message: 'You are not logged in.' });
  if (access?.isRemote && call.method === 'GET' && !REMOTE.test(call.path)) return {};
  const token = call.token ?? access?.token ?? '';
  const isSecret = token !== '' || call.path.endsWith('/login');
  const able = (call.at ? [call.at] : urls()).filter((url) => !isSecret || isPrivate(url));
  const tried: string[] = [];
  let last: Refusal | undefined;
  for (const url of new Set(call.isOnce ? able.slice(0, 1) : able)) {
    tried.push(url);
    try {
      return await callOne(fetch, url, { ...call, token });
    } catch (error) {
      if (!(error instanceof Refusal)) continue;
      if (isOwn && error.status === 401) access?.doubt();
      // 5xx: this node cannot, another may. 4xx: every node would say the same.
      if (error.status < 500 && (error.body as { code?: string } | null)?.code !== UNKNOWN_TOKEN) throw error;
      last = error;
    }
  }
  throw last ?? new Unreachable(tried);
}

async function callOne(fetch: Caller['fetch'], url: string, { method, path, body, token, isText, waitMs = 0 }: Call): Promise<unknown> {
  const abort = new AbortController();
  const within = (ms: number) => setTimeout(() => abort.abort(), ms);
  let timer = within(waitMs + ANSWER_MS_MAX);
  try {
    const response = await fetch(`${url}/${path}`, {
      method,
      headers: { ...(body !== undefined && { 'content-type': 'application/json' }), ...(token && { authorization: `Bearer ${token}` }) },
      ...(body !== undefined && { body: JSON.stringify(body) }),
      signal: abort.signal,
    });
    clearTimeout(timer);
    // A sheet has any length.
    if (!isText) timer = within(REST_MS_MAX);
    const text = await response.text();
    if (!response.ok) throw new Refusal(response.status, parsed(text));
    return isText ? text : JSON.parse(text);
  } finally {
    clearTimeout(timer);
  }
}

/** A proxy in between may answer with something that is not JSON. */
function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}
