import { create } from '@bufbuild/protobuf';
import { describe, expect, it, vi } from 'vitest';
import { CommandState, SetSetpointRequestSchema } from '../gen/labkeeper/v1/command_pb.js';
import { Client, describeError } from './client';
import { callAny, Refusal, Unreachable } from './nodes';

const [N1, N2] = ['http://n1:1', 'http://n2:1'];

/** Fakes nodes with fixed responses, keyed by URL. An Error simulates a network failure. */
function fakeNodes(responses: Record<string, Error | [number, unknown]>) {
  const requests: { url: string; body: unknown }[] = [];
  const fetch = (async (url: string, init: RequestInit) => {
    requests.push({ url, body: init.body ? JSON.parse(init.body as string) : undefined });
    const response = responses[new URL(url).origin];
    if (!response || response instanceof Error) throw response ?? new TypeError('refused');
    return new Response(
      typeof response[1] === 'string' ? response[1] : JSON.stringify(response[1]),
      { status: response[0] },
    );
  }) as typeof globalThis.fetch;
  return { requests, caller: { fetch, urls: () => [N1, N2, N1] as string[] } };
}

const GET = { method: 'GET', path: 'x' } as const;

describe('a call', () => {
  it('fails over to the next node when one is dead or unavailable', async () => {
    expect(await callAny(fakeNodes({ [N2 as string]: [200, { a: 1 }] }).caller, GET)).toEqual({
      a: 1,
    });
    const failing = fakeNodes({ [N1 as string]: [503, {}], [N2 as string]: [200, { a: 2 }] });
    expect(await callAny(failing.caller, GET)).toEqual({ a: 2 });
    expect(failing.requests.map(({ url }) => url)).toEqual([`${N1}/x`, `${N2}/x`]);
  });

  it('leaves the authorization header to a proxy at its own origin', async () => {
    vi.stubGlobal('location', { origin: 'https://lab' });
    const fetch = vi.fn<typeof globalThis.fetch>(async () => new Response('{}'));
    for (const at of ['https://lab/labkeeper', 'https://lab-b'])
      await callAny({ fetch, urls: () => [] }, { ...GET, at, token: 't' });
    vi.unstubAllGlobals();
    expect(fetch.mock.calls.map(([, init]) => init?.headers)).toEqual([
      { 'labkeeper-token': 't' },
      { authorization: 'Bearer t' },
    ]);
  });

  it('does not try another node after a 4xx response', async () => {
    const { requests, caller } = fakeNodes({
      [N1 as string]: [404, { code: 'LAB3014' }],
      [N2 as string]: [200, {}],
    });
    await expect(callAny(caller, GET)).rejects.toMatchObject({
      status: 404,
      body: { code: 'LAB3014' },
    });
    expect(requests).toHaveLength(1);
  });

  it('goes to only one node if it is not idempotent', async () => {
    const { requests, caller } = fakeNodes({ [N2 as string]: [200, {}] });
    await expect(callAny(caller, { ...GET, noRetry: true })).rejects.toEqual(
      new Unreachable([N1 as string]),
    );
    expect(requests).toHaveLength(1);
  });

  it('waits longer for a response that has started than for one that has not', async () => {
    vi.useFakeTimers();
    const slowFetch = (beginMs: number, endMs: number) =>
      ((_: string, { signal }: RequestInit) =>
        new Promise((resolve, reject) => {
          signal!.addEventListener('abort', () => reject(signal!.reason));
          const start = (body: ReadableStreamDefaultController) => {
            signal!.addEventListener('abort', () => body.error(signal!.reason));
            const end = () => {
              if (signal!.aborted) return;
              body.enqueue(new TextEncoder().encode('{"a":1}'));
              body.close();
            };
            setTimeout(end, endMs - beginMs);
          };
          setTimeout(() => resolve(new Response(new ReadableStream({ start }))), beginMs);
        })) as typeof globalThis.fetch;
    const callWithDelays = (begin: number, end: number) =>
      callAny({ fetch: slowFetch(begin, end), urls: () => [N1 as string] }, GET).catch(String);
    try {
      const responses = Promise.all([
        callWithDelays(500, 9_000),
        callWithDelays(1_500, 1_600),
        callWithDelays(500, 90_000),
      ]);
      await vi.advanceTimersByTimeAsync(100_000);
      expect(await responses).toEqual([
        { a: 1 },
        `Error: no answer from ${N1}`,
        `Error: no answer from ${N1}`,
      ]);
    } finally {
      vi.useRealTimers();
    }
  });

  it('reports which nodes it tried', async () => {
    await expect(callAny(fakeNodes({}).caller, GET)).rejects.toEqual(
      new Unreachable([N1 as string, N2 as string]),
    );
    await expect(
      callAny(fakeNodes({ [N1 as string]: [503, 'upstream'] }).caller, GET),
    ).rejects.toMatchObject({
      status: 503,
      body: 'upstream',
    });
  });
});

describe('a command', () => {
  const request = create(SetSetpointRequestSchema, {
    id: '01890a5d-ac96-774b-bcce-b302099a8057',
    tag: 'cryo/chiller-1/temperature_setpoint',
    value: { kind: { case: 'number', value: 22.5 } },
    expectedRevision: 0n,
    deadlineUnixMs: 1_795_000_000_000n,
  });

  it('keeps its id from node to node, in canonical JSON', async () => {
    const command = {
      id: request.id,
      state: 'COMMAND_STATE_COMMITTED',
      steps: [{ state: 'COMMAND_STATE_COMMITTED', timeUnixNs: '5' }],
      later: 1,
    };
    const { requests, caller } = fakeNodes({ [N2 as string]: [200, { command }] });
    const response = await new Client(caller).setSetpoint(request);
    expect(response?.state).toBe(CommandState.COMMITTED);
    expect(requests.map(({ body }) => body)).toEqual(
      Array(2).fill({
        id: request.id,
        tag: request.tag,
        value: { number: 22.5 },
        expectedRevision: '0',
        deadlineUnixMs: '1795000000000',
      }),
    );
  });

  it('is undefined, not an error, if no node knows it', async () => {
    const client = new Client(fakeNodes({ [N1 as string]: [404, { code: 'LAB3014' }] }).caller);
    expect(await client.followCommand(request.id)).toBeUndefined();
  });
});

it('describes a failure with the node’s error, or with a fallback message', () => {
  const refused = new Refusal(503, {
    code: 'LAB4001',
    message: 'no leader',
    remedy: 'wait',
    extra: 1,
  });
  expect(describeError(refused)).toMatchObject({
    code: 'LAB4001',
    message: 'no leader',
    remedy: 'wait',
  });
  expect(describeError(new Refusal(502, '<html>')).message).toContain('HTTP 502');
  expect(describeError(new Unreachable([N1 as string])).message).toContain(N1);
});
