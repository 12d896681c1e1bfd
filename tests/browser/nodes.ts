// Where the cluster under test is, and what it says of itself.

import { expect } from '@playwright/test';

export const isMock = process.env['LABKEEPER_MOCK'] === '1';
const MOCK_PORT = Number(process.env['LABKEEPER_MOCK_PORT'] ?? 7780);
export const MOCK_NODES = [0, 1, 2].map((node) => `http://127.0.0.1:${MOCK_PORT + node}`);

/** Where a test says what is to happen: the mock, or the process that has started the real nodes. None if somebody else has started them. */
const STAGE = isMock ? `${MOCK_NODES[0]}/mock` : process.env['LABKEEPER_STAGE'];
export const hasStage = STAGE !== undefined;

/** Whether a tab sleeps for a minute, and a site is down for ten, instead of seconds. */
export const isLong = process.env['LABKEEPER_LONG'] === '1';

/** A tag whose setpoint may be moved within its limits, and that reads back what was written. */
export const WRITABLE_TAG = process.env['LABKEEPER_WRITABLE_TAG'] ?? 'cryo/chiller-1/temperature_setpoint';

/** What an admin of a closed site shows. */
const TOKEN = process.env['LABKEEPER_TOKEN'];
const headers = TOKEN ? { authorization: `Bearer ${TOKEN}` } : {};

export interface Cluster {
  leader: string;
  term: string;
  nodes: { name: string; http: string; grpc: string; role: string; draining?: boolean; session?: { renewedUnixMs: string } }[];
  segments: { name: string; owner: string; home: string; epoch: string; held?: { tag: string }[] }[];
  /** The latest first; times in ms since the former owner was lost. */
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
  if (isMock) return MOCK_NODES;
  const urls = (process.env['LABKEEPER_HTTP'] ?? '').split(',').filter((url) => url !== '');
  if (urls.length === 0) throw new Error('LABKEEPER_HTTP names the nodes, such as http://127.0.0.1:7680,http://127.0.0.1:7681');
  return urls.map((url) => url.trim().replace(/\/$/, ''));
}

/** Makes something happen in the lab or its cluster, such as `tell('fail', 'lab-a')`; `tests/tests/browser/stage.rs` lists what there is. */
export async function tell(verb: string, what: string): Promise<string> {
  const response = await fetch(`${STAGE}/${verb}/${what}`, { method: 'POST' });
  const said = await response.text();
  if (!response.ok) throw new Error(`${verb} ${what}: ${said}`);
  return said;
}

/** How long a node may take for an answer, in ms: one that was frozen takes the question and says nothing. */
const ANSWER_MS_MAX = 2_000;

/** The answer of the first node that has one. */
export async function ask<T>(path: string): Promise<T> {
  let last: unknown;
  for (const url of nodeUrls()) {
    try {
      const response = await fetch(url + path, { headers, signal: AbortSignal.timeout(ANSWER_MS_MAX) });
      if (response.ok) return (await response.json()) as T;
      last = `${url}: HTTP ${response.status}`;
    } catch (error) {
      last = error;
    }
  }
  throw new Error(`no node answers ${path}: ${String(last)}`);
}

export const cluster = () => ask<Cluster>('/api/v1/cluster');

/** Lets every node run and own segments again, and waits until all name the same leader and each has its segments back: so that one test begins as the other. */
export async function restore(): Promise<void> {
  for (const { name } of (await cluster()).nodes) await tell('heal', name);
  const healed = Date.now();
  await expect(async () => {
    // A test may have failed before it ended what it had begun.
    for (const { name, draining } of (await cluster()).nodes)
      if (draining) await post('cluster/undrain', { node: name, reason: 'the next test' });
    const told = await Promise.all(
      nodeUrls().map(async (url) => (await (await fetch(`${url}/api/v1/cluster`, { headers })).json()) as Cluster),
    );
    expect(new Set(told.map(({ leader, term }) => `${leader} in term ${term}`)).size, 'leaders').toBe(1);
    const [nodes, segments] = [told.flatMap((each) => each.nodes), told.flatMap((each) => each.segments)];
    // A node that has just started still tells how it was before, and the others do until its lease is over.
    expect(
      nodes.filter(({ session }) => !(Number(session?.renewedUnixMs) >= healed)).map(({ name }) => name),
      'not renewed',
    ).toEqual([]);
    expect(nodes.filter(({ role }) => !['NODE_ROLE_LEADER', 'NODE_ROLE_FOLLOWER'].includes(role)).map(({ name }) => name)).toEqual([]);
    expect(segments.filter(({ owner, home }) => owner !== home).map(({ name }) => name)).toEqual([]);
  }).toPass({ timeout: 25_000, intervals: [100] });
  // What is dangerous waits until somebody has looked, also at home again.
  for (const { tag } of (await cluster()).segments.flatMap(({ held = [] }) => held)) {
    await post('holds/confirm', { tag, reason: 'the next test' });
  }
}

/** Sees to it that nothing is wrong and nothing waits to be acknowledged. */
export async function calm(): Promise<void> {
  await expect(async () => {
    const { alarms = [] } = await ask<{ alarms?: { alarm: string; occurrence: string; acknowledged?: boolean }[] }>('/api/v1/alarms');
    for (const { alarm, occurrence, acknowledged } of alarms) if (!acknowledged) await post('alarms/acknowledge', { alarm, occurrence });
    expect(alarms.map(({ alarm }) => alarm)).toEqual([]);
  }).toPass({ timeout: 20_000, intervals: [500] });
}

/** Asks the site to do something, beside the page. */
export async function post(path: string, request: object): Promise<void> {
  const body = JSON.stringify({ ...request, actor: 'test' });
  const answer = await fetch(`${nodeUrls()[0]}/api/v1/${path}`, { method: 'POST', headers, body });
  expect(answer.ok, `${path} ${body}: ${answer.status}`).toBe(true);
}

/** The leader's URL, and one of a node that follows, once there are both: on a machine that stalls, a leader is unconfirmed for a moment. */
export async function leaderAndFollower(): Promise<{ leader: string; follower: string }> {
  let nodes: Cluster['nodes'] = [];
  const urlOf = (role: string) => nodes.find((node) => node.role === `NODE_ROLE_${role}`)?.http ?? '';
  await expect(async () => {
    ({ nodes } = await cluster());
    expect([urlOf('LEADER'), urlOf('FOLLOWER')], JSON.stringify(nodes)).not.toContain('');
  }).toPass({ timeout: 5_000, intervals: [100] });
  return { leader: urlOf('LEADER'), follower: urlOf('FOLLOWER') };
}

/** A setpoint within the limits, `share` of the way from the smallest to the largest, to a tenth. */
export async function setpointAt(share: number): Promise<number> {
  const { tags } = await ask<{ tags: Tag[] }>(`/api/v1/tags?selector=${encodeURIComponent(WRITABLE_TAG)}`);
  const tag = tags.find((each) => each.tag === WRITABLE_TAG);
  if (!tag) throw new Error(`the site has no tag ${WRITABLE_TAG}; set LABKEEPER_WRITABLE_TAG`);
  const { min = 0, max } = tag.limits;
  return Math.round((min + (max - min) * share) * 10) / 10;
}
