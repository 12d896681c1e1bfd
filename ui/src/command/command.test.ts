import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { Refusal, Unreachable } from '../api/nodes';
import { type Command, CommandSchema, CommandState } from '../gen/labkeeper/v1/command_pb.js';
import { Access } from '../gen/labkeeper/v1/site_pb.js';
import { TagReadingSchema } from '../gen/labkeeper/v1/tag_pb.js';
import { submitAndFollow } from './submit';
import { deltaOf, formatSetpoint, formatValue, parseEntry, warningOf } from './entry';
import {
  announcement,
  back,
  begin,
  confirm,
  edit,
  fail,
  type Flow,
  applyUpdate,
  hasConflict,
  review,
} from './flow';
import { isFinal, later, stepsOf } from './progress';
import { withUpdate, mergeCommands } from './recent';
import { uuidV7 } from './uuid';

const ID = '01890a5d-ac96-774b-bcce-b302099a8057';
const number = (value: number) => ({ kind: { case: 'number' as const, value } });
const at = (state: CommandState, ms: number) => ({ state, timeUnixNs: BigInt(ms) * 1_000_000n });
const command = (state: CommandState, more: MessageInitShape<typeof CommandSchema> = {}) =>
  create(CommandSchema, { ...more, id: ID, state });
const reading = (revision = 4n) =>
  create(TagReadingSchema, {
    tag: 'cryo/chiller-1/temperature_setpoint',
    type: 'f32',
    access: Access.READ_WRITE,
    setpoint: { value: number(20), revision, state: CommandState.VERIFIED },
  });

describe('an id', () => {
  it('is a version 7 UUID that contains its timestamp', () => {
    expect(uuidV7(0x0189_0a5d_ac96, new Uint8Array(10).fill(0xff))).toBe(
      '01890a5d-ac96-7fff-bfff-ffffffffffff',
    );
    expect(uuidV7(1, new Uint8Array(10))).toBe('00000000-0001-7000-8000-000000000000');
    expect(uuidV7(Date.now())).not.toBe(uuidV7(Date.now()));
  });
});

describe('an entry', () => {
  const check = (text: string, type: string, shown: string) => {
    const entry = parseEntry(text, type);
    expect(
      entry.value ? `${entry.value.kind.case} ${formatValue(entry.value)}` : entry.problem,
    ).toBe(shown);
  };
  it('accepts a label for a code, and shows an unlabelled code as a number', () => {
    const labels = { 0: 'off', 4: 'auto' };
    const reviewOf = (text: string) =>
      review(edit(begin({ ...reading(), type: 'u16', labels }), { text }));
    expect(reviewOf(' Off')).toMatchObject({ value: { kind: { case: 'unsigned', value: 0n } } });
    expect(reviewOf('hand')).toMatchObject({ problem: 'Type off, auto or a code.' });
    expect(
      ['4', '5'].map((code) => formatValue(parseEntry(code, 'u16', labels).value, labels)),
    ).toEqual(['auto', '5']);
  });
  it('is parsed according to the tag’s type', () => {
    check(' 4.5 ', 'f32', 'number 4.500');
    check('-1.5e-3', 'f32', 'number −1.500e−3');
    check('7', 'i16', 'integer 7');
    check('7', 'u16', 'unsigned 7');
    check('-7', 'u16', 'number −7.000');
    check('7.5', 'u16', 'number 7.500');
    check('18446744073709551615', 'u64', 'unsigned 18446744073709551615');
    check('On', 'bool', 'boolean on');
    check('0', 'bool', 'boolean off');
    check(' run ', 'string(12)', 'text  run ');
  });
  it('reports why it is invalid', () => {
    check('', 'f32', 'Type a value.');
    check('−4,5', 'f32', 'number −4.500');
    check('4,500', 'f32', 'Type 4500 or 4.500.');
    check('0x10', 'f32', 'This is not a number.');
    check('Infinity', 'f32', 'This is not a number.');
    check('1e999', 'f32', 'This number is too large.');
    check('2', 'bool', 'Type on or off.');
  });
  it('gets a warning outside the limits, but is not refused', () => {
    const warn = (text: string) =>
      warningOf(parseEntry(text, 'f32').value!, { min: 5, max: 40 } as never, 'degC');
    expect([warn('5'), warn('40')]).toEqual(['', '']);
    expect(warn('40.1')).toBe('Outside 5 to 40 °C: the site will refuse it.');
  });
  it('shows the difference from the current setpoint', () => {
    const delta = (from: string, to: string, type = 'f32') =>
      deltaOf(parseEntry(from, type).value, parseEntry(to, type).value!);
    expect([delta('20', '22.5'), delta('on', 'off', 'bool'), delta('', '1')]).toEqual([
      '+2.5',
      '',
      '',
    ]);
  });
});

describe('a setpoint', () => {
  it.each([
    ['0.0115', '0.0115'],
    ['0.011512', '0.011512'],
    ['100.04', '100.04'],
    ['-1234567.125', '−1234567.125'],
    ['1.2345e-9', '1.2345e−9'],
    ['20', '20'],
    ['0.30000000000000004', '0.3'],
    [String(Math.fround(23.0712)), '23.0712'],
  ])('%s is shown as %s', (text, shown) => {
    expect(formatSetpoint(parseEntry(text, 'f64').value)).toBe(shown);
  });
});

describe('the flow', () => {
  const reviewed = () => review(edit(begin(reading()), { text: '22.5', reason: 'warm-up' }));
  const sent = () => confirm(reviewed(), { id: ID, actor: 'mia', siteMs: 1_000.4 });

  it('sends the reviewed value with the revision that the operator saw', () => {
    const flow = sent();
    expect(flow.stage === 'sent' && flow.request).toMatchObject({
      id: ID,
      tag: 'cryo/chiller-1/temperature_setpoint',
      value: number(22.5),
      expectedRevision: 4n,
      deadlineUnixMs: 11_000n,
      actor: 'mia',
      reason: 'warm-up',
    });
  });
  it('sends nothing that was not reviewed', () => {
    const draft = edit(begin(reading()), { text: '22.5' });
    expect(confirm(draft, { id: ID, actor: '', siteMs: 0 })).toBe(draft);
    expect(review(edit(draft, { text: 'x' }))).toMatchObject({
      stage: 'editing',
      problem: 'This is not a number.',
      text: 'x',
    });
  });
  it('keeps the draft when going back from the review', () => {
    expect(back(reviewed())).toMatchObject({ stage: 'editing', text: '22.5', reason: 'warm-up' });
  });
  it('expects revision 0 of a tag that never had a setpoint', () => {
    const fresh = begin(create(TagReadingSchema, { tag: 'a/b/c', type: 'f32' }));
    expect(fresh).toMatchObject({ text: '', seen: { revision: 0n } });
  });
  it('detects a concurrent change of the setpoint', () => {
    expect([hasConflict(reviewed(), reading(4n)), hasConflict(reviewed(), reading(5n))]).toEqual([
      false,
      true,
    ]);
  });
  it('only moves forward, even if updates arrive out of order', () => {
    let flow: Flow = sent();
    for (const state of [CommandState.WRITTEN, CommandState.COMMITTED])
      flow = applyUpdate(flow, command(state));
    expect(flow).toMatchObject({ command: { state: CommandState.WRITTEN }, finished: false });
    flow = applyUpdate(flow, command(CommandState.VERIFIED));
    expect(flow).toMatchObject({ finished: true });
    expect(announcement(flow)).toBe(
      'Setpoint 22.5 of cryo/chiller-1/temperature_setpoint: verified',
    );
    expect(fail(flow, ID, { code: '', message: 'gone', remedy: '' }, true)).toBe(flow);
  });
  it('ignores updates for other commands', () => {
    const flow = sent();
    expect(
      applyUpdate(flow, create(CommandSchema, { id: 'other', state: CommandState.VERIFIED })),
    ).toBe(flow);
    expect(fail(flow, 'other', { code: '', message: '', remedy: '' }, true)).toBe(flow);
  });
  it('clears its error when an update arrives', () => {
    const flow = fail(sent(), ID, { code: '', message: 'no answer from n1', remedy: '' }, false);
    expect(announcement(flow)).toContain('no answer from n1');
    expect(applyUpdate(flow, command(CommandState.COMMITTED))).toMatchObject({
      error: undefined,
      finished: false,
    });
  });
});

describe('progress', () => {
  const shown = (given: Command) =>
    stepsOf(given, 500).map(({ name, state, detail }) => [name, state, detail].join(' ').trim());
  it('shows four steps', () => {
    expect(shown(command(CommandState.RECEIVED))).toEqual([
      'Requested done',
      'Committed current',
      'Written waiting',
      'Verified waiting',
    ]);
    expect(shown(command(CommandState.DISPATCHED, { logIndex: 9n, owner: 'n2' }))).toEqual([
      'Requested done',
      'Committed done entry 9',
      'Written current in progress on n2',
      'Verified waiting',
    ]);
    expect(shown(command(CommandState.VERIFIED, { owner: 'n2' }))[2]).toBe('Written done by n2');
  });
  it('shows where it failed', () => {
    const error = { code: 'LAB3005' };
    expect(shown(command(CommandState.REJECTED, { error }))).toEqual([
      'Requested done',
      'Rejected failed LAB3005',
      'Written waiting',
      'Verified waiting',
    ]);
    const steps = [
      at(CommandState.COMMITTED, 1),
      at(CommandState.WRITTEN, 2),
      at(CommandState.VERIFY_FAILED, 3),
    ];
    expect(shown(command(CommandState.VERIFY_FAILED, { steps, error }))[3]).toBe(
      'Not verified failed LAB3005',
    );
    expect(shown(command(CommandState.EXPIRED, { steps: steps.slice(0, 1) }))[2]).toBe(
      'Expired failed',
    );
  });
  it('gives each step its time', () => {
    const steps = stepsOf(
      command(CommandState.WRITTEN, {
        steps: [at(CommandState.COMMITTED, 700), at(CommandState.WRITTEN, 900)],
      }),
      500,
    );
    expect(steps.map(({ atMs }) => atMs)).toEqual([500, 700, 900, undefined]);
  });
  it('identifies final states', () => {
    const final = Object.values(CommandState).filter(
      (state) => typeof state === 'number' && isFinal(state),
    );
    expect(final).toHaveLength(8);
    expect(later(command(CommandState.REJECTED), command(CommandState.COMMITTED)).state).toBe(
      CommandState.REJECTED,
    );
  });
});

describe('submitting a command', () => {
  /** Returns the responses in order. The clock advances with each pause. */
  async function run(responses: (Command | undefined | Error)[], follows = true) {
    const log: string[] = [];
    let now = 0;
    const next = (name: string) => async () => {
      log.push(name);
      const response = responses.length > 1 ? responses.shift() : responses[0];
      if (response instanceof Error) throw response;
      return response;
    };
    const submission = {
      deadlineMs: 10_000,
      submit: next('set'),
      isFinished: ({ state }: Command) => !follows || isFinal(state),
      ...(follows && { follow: next('follow') }),
    };
    const clock = { siteMs: () => now, pause: async (ms: number) => void (now += ms) };
    await submitAndFollow(submission, clock, {
      onResult: ({ state }) => log.push(CommandState[state]),
      onError: ({ message }, finished) => log.push(`${finished ? 'over' : 'error'}: ${message}`),
    });
    return { log, now };
  }
  it('submits, then follows until the final state', async () => {
    const { log } = await run([
      command(CommandState.COMMITTED),
      command(CommandState.WRITTEN),
      command(CommandState.VERIFIED),
    ]);
    expect(log).toEqual(['set', 'COMMITTED', 'follow', 'WRITTEN', 'follow', 'VERIFIED']);
  });
  it('resubmits with growing backoff while no node responds', async () => {
    const { log, now } = await run([
      new Unreachable([]),
      new Unreachable([]),
      command(CommandState.VERIFIED),
    ]);
    expect(log.filter((line) => line === 'set')).toHaveLength(3);
    expect(now).toBe(600 + 1_200);
  });
  it('stops at a refusal', async () => {
    const { log } = await run([new Refusal(400, { code: 'LAB3013', message: 'not a UUID' })]);
    expect(log).toEqual(['set', 'over: not a UUID']);
  });
  it('never submits after the deadline, and reports that nothing arrived', async () => {
    const { log } = await run([
      new Unreachable([]),
      new Unreachable([]),
      new Unreachable([]),
      new Unreachable([]),
      new Unreachable([]),
      undefined,
    ]);
    expect(log.at(-1)).toContain('Nothing was written');
    expect(log.lastIndexOf('set')).toBeLessThan(log.indexOf('follow'));
  });
  it('retries a single-response operation until it succeeds or its deadline passes', async () => {
    expect((await run([new Unreachable([]), command(CommandState.COMMITTED)], false)).log).toEqual([
      'set',
      'error: no node is known',
      'set',
      'COMMITTED',
    ]);
    const { log, now } = await run([new Unreachable([])], false);
    expect(log.at(-1)).toContain('No node has confirmed');
    expect([now >= 10_000, log.filter((line) => line === 'set').length]).toEqual([true, 5]);
  });
});

describe('recent commands', () => {
  const makeCommand = (id: string, state: CommandState, ms: number) =>
    create(CommandSchema, { id, state, steps: [at(state, ms)] });
  it('are deduplicated, sorted newest first and limited in number', () => {
    const list = withUpdate(
      [makeCommand('a', CommandState.COMMITTED, 1)],
      makeCommand('b', CommandState.COMMITTED, 2),
      2,
    );
    expect(list.map(({ id }) => id)).toEqual(['b', 'a']);
    expect(
      withUpdate(list, makeCommand('a', CommandState.VERIFIED, 3), 2).map(({ state }) => state),
    ).toEqual([CommandState.COMMITTED, CommandState.VERIFIED]);
    expect(
      withUpdate(list, makeCommand('c', CommandState.COMMITTED, 4), 2).map(({ id }) => id),
    ).toEqual(['c', 'b']);
  });
  it('do not regress when an old update arrives late', () => {
    const list = [makeCommand('a', CommandState.VERIFIED, 3)];
    expect(
      withUpdate(list, makeCommand('a', CommandState.COMMITTED, 1), 2).map(({ state }) => state),
    ).toEqual([CommandState.VERIFIED]);
  });
  it('keep updates that arrived while the list was loading', () => {
    const merged = mergeCommands(
      [makeCommand('a', CommandState.COMMITTED, 1)],
      [makeCommand('b', CommandState.COMMITTED, 2), makeCommand('a', CommandState.VERIFIED, 3)],
      50,
    );
    expect(merged.map(({ id, state }) => [id, state])).toEqual([
      ['a', CommandState.VERIFIED],
      ['b', CommandState.COMMITTED],
    ]);
  });
});
