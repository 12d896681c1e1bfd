import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { Client, RECENT_MAX } from '../api/client';
import { CommandSchema, CommandState } from '../gen/labkeeper/v1/command_pb.js';
import { LiveResponseSchema } from '../gen/labkeeper/v1/live_pb.js';
import { Access, TagSchema } from '../gen/labkeeper/v1/site_pb.js';
import { TagReadingSchema } from '../gen/labkeeper/v1/tag_pb.js';
import { Alarms } from './alarms.svelte';
import { Commands } from './commands.svelte';
import { Operations } from './operations.svelte';

const TAG = 'furnace/furnace-1/start_run';

/**
 * Fakes a one-node site whose clock advances with each pause. It returns the responses in order;
 * undefined is a lost response.
 */
function fakeSite(...responses: (object | undefined)[]) {
  const posted: { path: string; id: string }[] = [];
  let now = 1_000;
  const fetch = (async (url: string, init: RequestInit) => {
    const path = new URL(url).pathname;
    if (init.method === 'POST') posted.push({ path, id: JSON.parse(init.body as string).id });
    const response = responses.length > 1 ? responses.shift() : responses[0];
    if (!response) throw new TypeError('lost');
    return new Response(JSON.stringify(response), { status: 200 });
  }) as typeof globalThis.fetch;
  const timer = {
    siteMs: () => now,
    after: (ms: number, run: () => void) => {
      now += ms;
      queueMicrotask(run);
      return () => {};
    },
  };
  const client = new Client({ fetch, urls: () => ['http://n1:1'] });
  const settled = async () => {
    for (let i = 0; i < 400; i++) await Promise.resolve();
  };
  return { posted, client, timer, settled };
}

const action = create(TagSchema, { access: Access.READ_WRITE, action: {}, selectMs: 10_000n });
const reading = create(TagReadingSchema, { tag: TAG, type: 'bool', access: Access.READ_WRITE });

it('completes a draft that began before the configuration was loaded', () => {
  const { client, timer } = fakeSite({});
  let isLoaded = false;
  const configOf = () => (isLoaded ? action : undefined);
  const commands = new Commands(client, timer, () => true, configOf);
  commands.propose(reading, undefined, 'on');
  expect(commands.flows.get(TAG)).toMatchObject({ stage: 'review', kind: 'switch' });
  isLoaded = true;
  commands.onConfigLoaded();
  expect(commands.flows.get(TAG)).toMatchObject({
    stage: 'review',
    kind: 'action',
    config: { selectMs: 10_000n },
  });
});

describe('a double click or a lost response', () => {
  it('causes one write', async () => {
    const written = {
      command: { id: '', tag: TAG, state: 'COMMAND_STATE_WRITTEN', kind: 'COMMAND_KIND_ACTION' },
    };
    const { client, timer, posted, settled } = fakeSite(undefined, written);
    const commands = new Commands(
      client,
      timer,
      () => true,
      () => create(TagSchema, { access: Access.READ_WRITE, action: {} }),
    );
    commands.propose(reading, undefined);
    commands.send(TAG, 'ann');
    commands.send(TAG, 'ann');
    await settled();
    expect(posted.map(({ path }) => path)).toEqual([
      '/api/v1/commands/run',
      '/api/v1/commands/run',
    ]);
    expect(new Set(posted.map(({ id }) => id)).size, 'the retry has the id of the first').toBe(1);
  });

  it('causes one selection, with the id of the command that follows', async () => {
    const { client, timer, posted, settled } = fakeSite({ untilUnixMs: '11000' });
    const commands = new Commands(
      client,
      timer,
      () => true,
      () => action,
    );
    commands.propose(reading, undefined);
    commands.send(TAG, 'ann');
    void commands.select(TAG, 'ann');
    void commands.select(TAG, 'ann');
    await settled();
    commands.send(TAG, 'ann');
    expect(posted.map(({ path }) => path)).toEqual([
      '/api/v1/commands/select',
      '/api/v1/commands/run',
    ]);
    expect(posted[0]?.id).toBe(posted[1]?.id);
  });

  it('causes one operation, whose failure is reported', async () => {
    const { client, timer, posted, settled } = fakeSite(undefined);
    const operations = new Operations(timer);
    const hold = () => operations.run('hold', (id) => client.operations.steer({ id, tag: TAG }));
    const both = Promise.all([hold(), hold()]);
    await settled();
    expect(await both).toEqual([false, false]);
    expect(new Set(posted.map(({ id }) => id)).size).toBe(1);
    expect(operations.all.get('hold')).toMatchObject({
      isPending: false,
      error: { message: expect.stringContaining('No node has confirmed') },
    });
  });

  it('causes one attempt if the request has no id', async () => {
    const { client, timer, posted, settled } = fakeSite(undefined);
    const operations = new Operations(timer);
    const once = operations.run('restart', () => client.controlChild({ path: 'node/api' }), true);
    await settled();
    expect([await once, posted.length]).toEqual([false, 1]);
  });
});

it('an unused selection is released', async () => {
  const { client, timer, posted, settled } = fakeSite({ untilUnixMs: '11000' });
  const commands = new Commands(
    client,
    timer,
    () => true,
    () => action,
  );
  commands.propose(reading, undefined);
  await commands.select(TAG, 'ann');
  commands.setFlow(TAG, undefined);
  await settled();
  expect(posted.map(({ path }) => path)).toEqual([
    '/api/v1/commands/select',
    '/api/v1/commands/deselect',
  ]);
});

it('a batch of commands is sent in order despite a lost response, and commands after a refused one stay in review', async () => {
  const { client, timer, posted } = fakeSite(undefined, {
    command: { state: 'COMMAND_STATE_REJECTED' },
  });
  const commands = new Commands(
    client,
    timer,
    () => true,
    () => create(TagSchema, { access: Access.READ_WRITE, action: {} }),
  );
  for (const tag of ['a/b/first', 'a/b/second']) commands.propose({ ...reading, tag }, undefined);
  await commands.sendAll(['a/b/first', 'a/b/second'], 'ann', 'warm up');
  expect(new Set(posted.map(({ id }) => id)).size).toBe(1);
  expect(commands.flows.get('a/b/second')).toMatchObject({ stage: 'review', reason: 'warm up' });
});

it('an alarm operation is retried with the same id while no node responds', async () => {
  const { client, timer, posted } = fakeSite(undefined, undefined, {});
  const alarms = new Alarms(client, timer, () => false);
  // With this fake clock, the list would be polled forever.
  alarms.query.start = () => () => {};
  expect(await alarms.act('acknowledge', 'a/b/c/hi', { occurrence: 1n })).toBe(true);
  expect([posted.length, new Set(posted.map(({ id }) => id)).size, alarms.operations.size]).toEqual(
    [3, 1, 0],
  );
});

it('the rest of a batch is not sent if the site comes back long after the confirmation', async () => {
  const { client, timer, posted, settled } = fakeSite(...Array<undefined>(8), {
    command: { state: 'COMMAND_STATE_WRITTEN' },
  });
  const commands = new Commands(
    client,
    timer,
    () => true,
    () => create(TagSchema, { access: Access.READ_WRITE, action: {} }),
  );
  for (const tag of ['a/b/first', 'a/b/second']) commands.propose({ ...reading, tag }, undefined);
  await commands.sendAll(['a/b/first', 'a/b/second'], 'ann', '');
  await settled();
  expect([
    new Set(posted.map(({ id }) => id)).size,
    commands.flows.get('a/b/second')?.stage,
  ]).toEqual([1, 'review']);
});

it('does not retry a command after a stop', async () => {
  const { client, timer, posted, settled } = fakeSite(undefined, {
    command: { tag: TAG, state: 'COMMAND_STATE_VERIFIED' },
  });
  const commands = new Commands(
    client,
    timer,
    () => true,
    () => undefined,
  );
  commands.propose(reading, undefined, 'on');
  void commands.send(TAG, 'ann');
  commands.withdraw(TAG);
  await settled();
  expect(posted).toHaveLength(1);
});

it('a running action stays listed behind many later commands, and is asked for again after a gap in the stream', async () => {
  const { client, timer, settled } = fakeSite({});
  const commands = new Commands(
    client,
    timer,
    () => true,
    () => action,
  );
  const push = (value: MessageInitShape<typeof CommandSchema>) =>
    commands.handle(create(LiveResponseSchema, { kind: { case: 'command', value } }));
  const running = { id: 'home', tag: TAG, state: CommandState.WRITTEN, actionTimeoutMs: 60_000n };
  push(running);
  for (let step = 0; step < RECENT_MAX; step++)
    push({ id: `step ${step}`, state: CommandState.VERIFIED });
  expect(commands.latest.map(({ id }) => id)).not.toContain('home');
  expect(commands.longActions).toMatchObject([running]);
  client.listCommands = async () => [];
  client.followCommand = async () =>
    create(CommandSchema, { ...running, state: CommandState.VERIFIED });
  commands.onStreamStart();
  await settled();
  expect(commands.longActions).toMatchObject([{ id: 'home', state: CommandState.VERIFIED }]);
});
