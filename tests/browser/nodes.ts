// The addresses of the cluster under test, and helpers for its API and for fault injection.

import { expect } from '@playwright/test';
import { setTimeout as sleep } from 'node:timers/promises';
import { WAIT_MS } from './timing';

export const isMock = process.env['LABKEEPER_MOCK'] === '1';

/**
 * The fault injection endpoint of the harness that started the real nodes. Undefined if the nodes
 * were started separately.
 */
const HARNESS = process.env['LABKEEPER_STAGE'];
export const hasHarness = isMock || HARNESS !== undefined;

/** Whether tabs are suspended for a minute and outages last ten minutes, instead of seconds. */
export const isLong = process.env['LABKEEPER_LONG'] === '1';

/** A tag whose setpoint may be changed within its limits, and that reads back the written value. */
export const WRITABLE_TAG =
  process.env['LABKEEPER_WRITABLE_TAG'] ?? 'cryo/chiller-1/temperature_setpoint';

/** An admin token, for a site with authentication. */
const TOKEN = process.env['LABKEEPER_TOKEN'];
const headers = TOKEN ? { authorization: `Bearer ${TOKEN}` } : {};

export interface Cluster {
  leader: string;
  term: string;
  nodes: {
    name: string;
    http: string;
    grpc: string;
    role: string;
    draining?: boolean;
    session?: { renewedUnixMs: string };
  }[];
  segments: {
    name: string;
    owner: string;
    home: string;
    epoch: string;
    held?: { tag: string }[];
    returnWaitsFor?: string[];
  }[];
  /** Newest first. Times are in ms since the former owner was lost. */
  takeovers: {
    segment: string;
    from: string;
    to: string;
    beganUnixMs: string;
    assignedMs: string;
    connectedMs: string;
    readMs: string;
    enabledMs: string;
  }[];
}

export interface Tag {
  tag: string;
  limits: { min?: number; max: number };
  setpoint?: { value: { number: number }; revision: string; state: string };
}

/** URLs of the nodes, without a trailing slash. */
export function nodeUrls(): string[] {
  const urls = (process.env['LABKEEPER_HTTP'] ?? '').split(',').filter((url) => url !== '');
  if (urls.length === 0)
    throw new Error(
      'LABKEEPER_HTTP must list the nodes, such as http://127.0.0.1:7680,http://127.0.0.1:7681',
    );
  return urls.map((url) => url.trim().replace(/\/$/, ''));
}

/**
 * Injects an event into the lab or its cluster, such as `inject('fail', 'lab-a')`.
 * `tests/tests/browser/control_server.rs` lists the verbs.
 */
export async function inject(verb: string, target: string): Promise<string> {
  const endpoint = isMock ? `${nodeUrls()[0]}/mock` : HARNESS;
  const response = await fetch(`${endpoint}/${verb}/${target}`, { method: 'POST' });
  const text = await response.text();
  if (!response.ok) throw new Error(`${verb} ${target}: ${text}`);
  return text;
}

/**
 * After this time without a response, the next node is asked too, in ms. A frozen node accepts the
 * request and never responds.
 */
const NEXT_NODE_MS = 2_000;

/** Returns the response of the first node that has one. */
export async function getJson<T>(path: string): Promise<T> {
  const get = async (url: string) => {
    const response = await fetch(url + path, { headers, signal: AbortSignal.timeout(WAIT_MS) });
    if (!response.ok) throw new Error(`${url}: HTTP ${response.status}`);
    return (await response.json()) as T;
  };
  const requests: Promise<T>[] = [];
  for (const url of nodeUrls()) {
    requests.push(get(url));
    const response = await Promise.race([
      Promise.any(requests).catch(() => undefined),
      sleep(NEXT_NODE_MS),
    ]);
    if (response) return response;
  }
  return Promise.any(requests).catch(({ errors }: AggregateError) => {
    throw new Error(`no node answers ${path}: ${errors.join('; ')}`);
  });
}

export const cluster = () => getJson<Cluster>('/api/v1/cluster');

/**
 * Resets the cluster for the next test: heals and undrains all nodes, then waits until they agree
 * on a leader and every segment is at home, unless a run keeps it away.
 */
export async function restore(): Promise<void> {
  for (const { name } of (await cluster()).nodes) await inject('heal', name);
  const healed = Date.now();
  await expect(async () => {
    // A failed test may have left a node drained.
    for (const { name, draining } of (await cluster()).nodes)
      if (draining) await post('cluster/undrain', { node: name, reason: 'the next test' });
    const statuses = await Promise.all(
      nodeUrls().map(
        async (url) =>
          (await (await fetch(`${url}/api/v1/cluster`, { headers })).json()) as Cluster,
      ),
    );
    expect(
      new Set(statuses.map(({ leader, term }) => `${leader} in term ${term}`)).size,
      'leaders',
    ).toBe(1);
    const [nodes, segments] = [
      statuses.flatMap((each) => each.nodes),
      statuses.flatMap((each) => each.segments),
    ];
    // A node that has just restarted still reports its old session, and so do the others until its
    // lease expires.
    expect(
      nodes
        .filter(({ session }) => !(Number(session?.renewedUnixMs) >= healed))
        .map(({ name }) => name),
      'not renewed',
    ).toEqual([]);
    expect(
      nodes
        .filter(({ role }) => !['NODE_ROLE_LEADER', 'NODE_ROLE_FOLLOWER'].includes(role))
        .map(({ name }) => name),
    ).toEqual([]);
    // A segment does not return home during a run that may use it.
    const waits = ({ returnWaitsFor = [] }: (typeof segments)[number]) => returnWaitsFor.length > 0;
    const hasRun = segments.some(waits) && (await isAnyRunInProgress());
    const returning = segments.filter(
      (segment) => segment.owner !== segment.home && !(hasRun && waits(segment)),
    );
    expect(returning.map(({ name }) => name)).toEqual([]);
  }).toPass({ intervals: [100] });
  // Dangerous tags stay held until a user confirms them, even after they have returned home.
  for (const { tag } of (await cluster()).segments.flatMap(({ held = [] }) => held)) {
    await post('holds/confirm', { tag, reason: 'the next test' });
  }
}

async function isAnyRunInProgress(): Promise<boolean> {
  const { runs = [] } = await getJson<{ runs?: object[] }>('/api/v1/runs/list?state=running');
  return runs.length > 0;
}

/** Acknowledges all alarms, and waits until none is listed. */
export async function clearAlarms(): Promise<void> {
  await expect(async () => {
    const { alarms = [] } = await getJson<{
      alarms?: { alarm: string; occurrence: string; acknowledged?: boolean }[];
    }>('/api/v1/alarms');
    for (const { alarm, occurrence, acknowledged } of alarms)
      if (!acknowledged) await post('alarms/acknowledge', { alarm, occurrence });
    expect(alarms.map(({ alarm }) => alarm)).toEqual([]);
  }).toPass({ intervals: [500] });
}

/**
 * Sends an operation through the API, bypassing the UI. `sender` is empty for a request that names
 * no actor.
 */
export async function post(
  path: string,
  request: object,
  sender: object = { actor: 'test' },
): Promise<void> {
  const body = JSON.stringify({ ...request, ...sender });
  const response = await fetch(`${nodeUrls()[0]}/api/v1/${path}`, {
    method: 'POST',
    headers,
    body,
  });
  expect(response.ok, `${path} ${body}: ${response.status}`).toBe(true);
}

/**
 * Returns the URLs of the leader and of a follower, once both exist. On a stalling machine, the
 * leader can be briefly unconfirmed.
 */
export async function leaderAndFollower(): Promise<{ leader: string; follower: string }> {
  let nodes: Cluster['nodes'] = [];
  const urlOf = (role: string) =>
    nodes.find((node) => node.role === `NODE_ROLE_${role}`)?.http ?? '';
  await expect(async () => {
    ({ nodes } = await cluster());
    expect([urlOf('LEADER'), urlOf('FOLLOWER')], JSON.stringify(nodes)).not.toContain('');
  }).toPass({ intervals: [100] });
  return { leader: urlOf('LEADER'), follower: urlOf('FOLLOWER') };
}

/** Returns the setpoint at this fraction of the tag's range, rounded to a tenth. */
export async function setpointAt(fraction: number): Promise<number> {
  const { tags } = await getJson<{ tags: Tag[] }>(
    `/api/v1/tags?selector=${encodeURIComponent(WRITABLE_TAG)}`,
  );
  const tag = tags.find((each) => each.tag === WRITABLE_TAG);
  if (!tag) throw new Error(`the site has no tag ${WRITABLE_TAG}; set LABKEEPER_WRITABLE_TAG`);
  const { min = 0, max } = tag.limits;
  return Math.round((min + (max - min) * fraction) * 10) / 10;
}

/** The parts of the site configuration that tests change. */
export interface SiteConfig {
  timezone?: string;
  phoneWrites?: boolean;
  resumeWithinMs?: string;
  classes?: Record<string, object>;
  devices: Record<
    string,
    { tags: Record<string, { display?: object; alarms?: { name: string; class?: string }[] }> }
  >;
}

/** Runs `body` with a changed site configuration, and restores the configuration afterwards. */
export async function withSite(
  change: (site: SiteConfig) => void,
  body: () => Promise<void>,
): Promise<void> {
  const { site } = await getJson<{ site: SiteConfig }>('/api/v1/site');
  const changed = structuredClone(site);
  change(changed);
  await post('site/apply', { site: changed });
  try {
    await body();
  } finally {
    await post('site/apply', { site });
  }
}
