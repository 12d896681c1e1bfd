import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import {
  CommandKind,
  CommandSchema,
  CommandState,
  RampSchema,
  RampState,
} from '../gen/labkeeper/v1/command_pb.js';
import { Access, TagSchema } from '../gen/labkeeper/v1/site_pb.js';
import { TagReadingSchema } from '../gen/labkeeper/v1/tag_pb.js';
import {
  begin,
  confirm,
  edit,
  type Flow,
  applyUpdate,
  isSelecting,
  canStart,
  canStartSafe,
  needsSelection,
  review,
  select,
  applySelection,
  selectedMs,
} from './flow';
import { isCancellable, stagesOf, stepsOf } from './progress';
import { formatRate, rampProgress, rampControls } from './ramp';

const ID = '01890a5d-ac96-774b-bcce-b302099a8057';
const CONTEXT = { id: ID, actor: 'mia', siteMs: 1_000 };
const number = (value: number) => ({ kind: { case: 'number' as const, value } });
const reading = (more: MessageInitShape<typeof TagReadingSchema> = {}) =>
  create(TagReadingSchema, {
    tag: 'furnace/furnace-1/x',
    type: 'f32',
    access: Access.READ_WRITE,
    ...more,
  });
const config = (more: MessageInitShape<typeof TagSchema> = {}) =>
  create(TagSchema, { access: Access.READ_WRITE, ...more });
const requestOf = (flow: Flow) => (flow.stage === 'sent' ? flow.request : undefined);

describe('a switch', () => {
  it('is set to one of two states, starting from its readback', () => {
    const flow = review(
      edit(begin(reading({ type: 'bool' }), { kind: { case: 'boolean', value: true } } as never), {
        text: 'off',
      }),
    );
    expect(flow).toMatchObject({
      stage: 'review',
      kind: 'switch',
      seen: { value: { kind: { value: true } } },
    });
    expect(requestOf(confirm(flow, CONTEXT))).toMatchObject({
      value: { kind: { case: 'boolean', value: false } },
      expectedRevision: 0n,
    });
  });
});

describe('an action', () => {
  const run = (type: string, more = {}) =>
    review(begin(reading({ type }), undefined, config({ action: {}, ...more })));
  it('is run with its default value and without an expected revision', () => {
    expect(run('bool')).toMatchObject({
      stage: 'review',
      kind: 'action',
      value: { kind: { case: 'boolean', value: true } },
    });
    expect(run('u16')).toMatchObject({ value: { kind: { case: 'unsigned', value: 1n } } });
    const request = requestOf(confirm(run('bool'), CONTEXT));
    expect(request?.$typeName).toBe('labkeeper.v1.RunActionRequest');
    expect(request).not.toHaveProperty('expectedRevision');
  });
  it('proposes no value if it needs one', () => {
    expect(run('f32', { action: { needsValue: true } })).toMatchObject({
      stage: 'editing',
      problem: 'Type a value.',
    });
  });
  it('ends when it is written, unless a readback is configured', () => {
    const written = create(CommandSchema, {
      id: ID,
      state: CommandState.WRITTEN,
      kind: CommandKind.ACTION,
    });
    expect(applyUpdate(confirm(run('bool'), CONTEXT), written)).toMatchObject({ finished: true });
    expect(
      applyUpdate(confirm(run('bool', { verify: { readback: 'y' } }), CONTEXT), written),
    ).toMatchObject({ finished: false });
    expect(stepsOf(written, 0).map(({ name, state }) => `${name} ${state}`)).toEqual([
      'Requested done',
      'Committed done',
      'Written done',
    ]);
  });
});

describe('a select-before-operate tag', () => {
  const reviewed = (text = '5') =>
    review(
      edit(begin(reading(), undefined, config({ selectMs: 10_000n, safe: number(0) })), { text }),
    );
  const selectionContext = (siteMs: number) => ({ id: 'chosen', actor: 'mia', siteMs });
  it('is written only after a selection, with the selection’s id', () => {
    const flow = reviewed();
    expect(confirm(flow, CONTEXT)).toBe(flow);
    const selecting = select(flow, selectionContext(1_000));
    expect([
      isSelecting(selecting),
      select(selecting, { ...selectionContext(1_000), id: 'another' }),
      confirm(selecting, CONTEXT),
    ]).toEqual([true, selecting, selecting]);
    const selected = applySelection(selecting, 'chosen', { untilMs: 11_000 });
    expect(selected.stage === 'review' && selectedMs(selected, 4_000)).toBe(7_000);
    expect(requestOf(confirm(selected, CONTEXT))?.id).toBe('chosen');
  });
  it('can be selected again after expiry, and reports a refused selection', () => {
    const selected = applySelection(select(reviewed(), selectionContext(0)), 'chosen', {
      untilMs: 11_000,
    });
    expect(confirm(selected, { ...CONTEXT, siteMs: 11_000 })).toBe(selected);
    expect(select(selected, { ...selectionContext(11_000), id: 'next' })).toMatchObject({
      selection: { id: 'next', untilMs: undefined },
    });
    const refused = applySelection(select(reviewed(), selectionContext(0)), 'chosen', {
      code: 'LAB3029',
      message: 'ann is about to',
      remedy: '',
    });
    expect(refused).toMatchObject({ error: { code: 'LAB3029' } });
    expect(refused).not.toHaveProperty('selection');
  });
  it('takes its safe value at any time', () => {
    const safe = reviewed('0');
    expect(safe.stage === 'review' && needsSelection(safe)).toBe(false);
    expect(confirm(safe, CONTEXT).stage).toBe('sent');
  });
});

describe('a draft cannot begin', () => {
  it('for a read-only or held tag', () => {
    const hold = { reason: 1 };
    expect(
      [reading(), reading({ access: Access.READ }), reading({ hold })].map((each) =>
        canStart(each, undefined),
      ),
    ).toEqual([true, false, false]);
  });
  it('while a command is in flight, except for a ramp', () => {
    const sent = confirm(review(edit(begin(reading()), { text: '5' })), CONTEXT);
    expect(canStart(reading(), sent)).toBe(false);
    expect(canStartSafe(reading({ hold: {} }), undefined)).toBe(true);
    expect(canStart(reading({ ramp: { state: RampState.HELD } }), sent)).toBe(true);
    expect(canStart(reading({ ramp: { state: RampState.DONE } }), sent)).toBe(false);
  });
});

describe('a command of any user', () => {
  const at = (state: CommandState, ms: number) => ({ state, timeUnixNs: BigInt(ms) * 1_000_000n });
  it('reports how long each stage took', () => {
    const steps = [
      at(CommandState.COMMITTED, 500),
      at(CommandState.DISPATCHED, 520),
      at(CommandState.WRITTEN, 750),
    ];
    expect(stagesOf(create(CommandSchema, { steps }))).toEqual([
      { name: 'dispatched', afterMs: 20 },
      { name: 'written', afterMs: 250 },
    ]);
  });
  it('can be cancelled only if no owner can have started it', () => {
    const [setpoint, action] = [CommandKind.SETPOINT, CommandKind.ACTION].map((kind) =>
      create(CommandSchema, { kind, state: CommandState.COMMITTED }),
    );
    expect([
      isCancellable(setpoint!, 7n),
      isCancellable(setpoint!, 0n),
      isCancellable(action!, 7n),
    ]).toEqual([false, true, true]);
    expect(isCancellable({ ...action!, state: CommandState.DISPATCHED }, 7n)).toBe(false);
  });
});

describe('a ramp', () => {
  const ramp = (state: RampState) =>
    create(RampSchema, { state, start: number(20), target: number(850), ratePerS: 1 / 12 });
  const enabledControls = (state: RampState) =>
    rampControls(ramp(state)).flatMap(({ text, isEnabled }) => (isEnabled ? [text] : []));
  it('can be paused, resumed or stopped, depending on its state', () => {
    expect([RampState.RAMPING, RampState.HELD, RampState.STOPPING].map(enabledControls)).toEqual([
      ['Pause', 'Stop here'],
      ['Resume', 'Stop here'],
      [],
    ]);
  });
  it('reports its progress and rate', () => {
    expect([
      rampProgress(ramp(RampState.RAMPING), 435),
      rampProgress(ramp(RampState.RAMPING), 900),
    ]).toEqual([0.5, 1]);
    expect(rampProgress(create(RampSchema, { target: number(850) }), 435)).toBeNaN();
    expect([formatRate(1 / 12, 'degC'), formatRate(2, 'A')]).toEqual(['5 °C/min', '2 A/s']);
  });
});
