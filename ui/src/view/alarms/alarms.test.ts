import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { AlarmJournalEntrySchema, AlarmStatusSchema } from '../../gen/labkeeper/v1/alarm_pb.js';
import { AlarmClassSchema, AlarmSchema } from '../../gen/labkeeper/v1/site_pb.js';
import { groupsOf } from './groups';
import { Journal } from '../../data/journal';
import { describeEntry, search } from './journal';
import { cellsOf, parseMatrixFilter, formatMatrixFilter, isWithin, matrixOf } from './matrix';
import {
  suppressionOf,
  describeCondition,
  maxShelveMs,
  timeLeft,
  describeOpError,
} from './describe';

const AT = Date.UTC(2026, 10, 22, 16, 24, 0);
const MINUTE = 60_000;
const ns = (ms: number) => BigInt(ms) * 1_000_000n;
type AlarmOverrides = Exclude<MessageInitShape<typeof AlarmStatusSchema>, { $typeName: string }>;
const alarm = (path: string, more: AlarmOverrides = {}) =>
  // prettier-ignore
  create(AlarmStatusSchema, { alarm: path, priority: 'high', state: 'unacknowledged', active: true, occurrence: 3n, raisedUnixNs: ns(AT - 4 * MINUTE), ...more });

const FLOW = alarm('cryo/chiller-1/flow/low');
const ALARMS = [
  alarm('cryo/cryostat-1/cold_head/too_warm', { priority: 'critical' }),
  FLOW,
  alarm('cryo/chiller-1/comm-fault', { acknowledged: true, raisedUnixNs: ns(AT - 9 * MINUTE) }),
  alarm('system/node-lost/lab-a', { priority: 'medium' }),
];

describe('the matrix', () => {
  it('counts by area and priority, with a row for each segment', () => {
    const lines = matrixOf(ALARMS, ['cryo', 'gas']);
    expect(
      lines.map(({ area, cells }) => [
        area,
        ...cells.map(({ count, unacknowledged }) => `${count}/${unacknowledged}`),
      ]),
    ).toEqual([
      ['cryo', '1/1', '2/1', '0/0', '0/0'],
      ['gas', '0/0', '0/0', '0/0', '0/0'],
      ['system', '0/0', '0/0', '1/1', '0/0'],
    ]);
    expect(cellsOf(ALARMS).map(({ count }) => count)).toEqual([1, 2, 1, 0]);
  });
  it('filters by the selected cell, which round-trips through the URL', () => {
    for (const filter of ['cryo high', 'cryo', 'high', ''])
      expect(formatMatrixFilter(parseMatrixFilter(filter))).toBe(filter);
    const matchCount = (filter: string) =>
      ALARMS.filter((each) => isWithin(each, parseMatrixFilter(filter))).length;
    expect(['cryo high', 'cryo', 'medium', 'gas', ''].map(matchCount)).toEqual([2, 3, 1, 0, 4]);
  });
});

describe('the list', () => {
  it('is flat normally, and grouped by device in a flood', () => {
    expect(groupsOf(ALARMS, false, new Set(), '').map(({ shown }) => shown.length)).toEqual([4]);
    const groups = groupsOf(ALARMS, true, new Set(), '');
    expect(groups.map(({ name, count, first }) => [name, count, first?.alarm])).toEqual([
      ['cryo/cryostat-1', 1, 'cryo/cryostat-1/cold_head/too_warm'],
      ['cryo/chiller-1', 2, 'cryo/chiller-1/comm-fault'],
      ['system/node-lost', 1, 'system/node-lost/lab-a'],
    ]);
  });
  it('is truncated, but always shows the selected alarm and expanded groups', () => {
    const many = Array.from({ length: 50 }, (_, i) => alarm(`cryo/chiller-1/t${i}/high`));
    const shown = (isFlood: boolean, opened: string[], chosen = '') =>
      groupsOf(many, isFlood, new Set(opened), chosen)[0]?.shown.length;
    // prettier-ignore
    expect([shown(false, []), shown(true, []), shown(true, [], 'cryo/chiller-1/t44/high'), shown(true, ['cryo/chiller-1'])]).toEqual([40, 3, 4, 50]);
  });
});

describe('an alarm’s description', () => {
  const config = create(AlarmSchema, { type: 'levels', lo: 5, lolo: 2, hi: 40, hihi: 45 });
  const conditionAt = (value: number, severity: number) =>
    describeCondition(
      alarm('a/b/c/d', { severity, value: { kind: { case: 'number', value } } }),
      config,
      AT,
    );

  it('names the exceeded limit, or the time of the return to normal', () => {
    expect([conditionAt(41, 1), conditionAt(46, 2), conditionAt(4, 1), conditionAt(1, 2)]).toEqual([
      'above 40',
      'above 45',
      'below 5',
      'below 2',
    ]);
    expect(
      describeCondition(alarm('a/b/c/d', { active: false, sinceUnixNs: ns(AT) }), config, AT),
    ).toBe('normal since 16:24');
  });
  it('shows the remaining response time', () => {
    expect(timeLeft(alarm('a/b/c/d', { responseTimeMs: 900_000n }), AT)).toBe(
      '15 min of the alarm: 11 min left',
    );
    expect(timeLeft(alarm('a/b/c/d', { responseTimeMs: 60_000n }), AT)).toBe(
      '1 min of the alarm: overdue by 3 min',
    );
    expect(timeLeft(FLOW, AT)).toBe('');
  });
  it('shows the new state if the alarm changed before it was acknowledged', () => {
    const type = create(AlarmSchema, { type: 'lo', limit: 6 });
    const errorText = (op: Parameters<typeof describeOpError>[0]) =>
      describeOpError(op, FLOW, type, AT);
    expect(errorText({ error: 'stale', hasChanged: true })).toBe(
      'The alarm has changed, and is now occurrence 3, below 6, since 16:20:00. Nothing was acknowledged.',
    );
    expect([errorText({ error: 'no reason', hasChanged: false }), errorText(undefined)]).toEqual([
      'no reason',
      '',
    ]);
  });
  it('limits shelving to what its class allows', () => {
    const classes = {
      cooling: create(AlarmClassSchema, { shelvable: true, maxShelveMs: 3_600_000n }),
      safety: create(AlarmClassSchema, {
        shelvable: true,
        highlyManaged: true,
        maxShelveMs: 3_600_000n,
      }),
    };
    const hours = (name: string) =>
      maxShelveMs(create(AlarmSchema, { class: name }), classes) / 3_600_000;
    expect([hours('cooling'), hours('safety'), hours('')]).toEqual([1, 0, 8]);
  });
  it('shows who shelved it, for how long, and the operation that unshelves it', () => {
    const shelf = { untilUnixNs: ns(AT + 43 * MINUTE), by: 'ann', reason: 'calibration' };
    expect(suppressionOf(alarm('a/b/c/d', { shelf }), AT)).toMatchObject({
      statusText: '43 min left, until 17:07',
      by: 'ann',
      op: { name: 'unshelve' },
    });
    expect(suppressionOf(alarm('a/b/c/d', { shelf, suppressed: true }), AT).op).toBeUndefined();
    const requested = { outOfServiceAsked: { by: 'ben', reason: 'repair', sinceUnixNs: ns(AT) } };
    expect(suppressionOf(alarm('a/b/c/d', requested), AT).op).toEqual({
      name: 'out-of-service',
      text: 'Agree',
      reason: 'agreed with ben: repair',
    });
  });
});

describe('the journal', () => {
  const entry = (number: number, more: object = {}) =>
    // prettier-ignore
    create(AlarmJournalEntrySchema, { number: BigInt(number), timeUnixNs: ns(number * MINUTE), alarm: 'cryo/chiller-1/flow/low', transition: 'RAISED', ...more });

  /** Fakes a node with `count` journal entries, and records the requests. */
  function fakeNode(count: number) {
    const state = { count, requests: [] as string[] };
    const fetchData = async (limit: number, before: bigint) => {
      state.requests.push(`${limit} before ${before}`);
      const from = before === 0n ? state.count : Number(before) - 1;
      return Array.from({ length: Math.min(limit, from) }, (_, i) => entry(from - i));
    };
    return { state, journal: new Journal(fetchData) };
  }
  const numbers = async (read: Promise<readonly { number: bigint }[]>) =>
    (await read).map(({ number }) => Number(number));
  const descending = (from: number, to: number) =>
    Array.from({ length: from - to + 1 }, (_, i) => from - i);

  it('is read back as far as needed, and then incrementally', async () => {
    const { state, journal } = fakeNode(1_500);
    expect(await numbers(journal.read(1_490 * MINUTE))).toEqual(descending(1_500, 1_481));
    expect(await numbers(journal.read(0))).toEqual(descending(1_500, 1));
    state.requests = [];
    state.count = 1_550;
    expect(await numbers(journal.read(0))).toEqual(descending(1_550, 1));
    expect(state.requests).toEqual(['20 before 0', '1000 before 1531']);
  });
  it('is reloaded when its numbers restart', async () => {
    const { state, journal } = fakeNode(30);
    await journal.read(0);
    state.count = 3;
    expect(await numbers(journal.read(0))).toEqual([3, 2, 1]);
  });
  it('is searched by time, tag and user', () => {
    const entries = [
      entry(9, { transition: 'ACK', actor: 'ann', text: 'opened the valve' }),
      entry(8, { actor: '', text: 'as ann said' }),
      entry(7, { alarm: 'gas/gas-1/argon/low', transition: 'ACK', actor: 'ben' }),
      entry(1, { actor: 'ann' }),
    ];
    const found = (filter: string) =>
      search(entries, 5 * MINUTE, filter).map(({ number }) => Number(number));
    // prettier-ignore
    expect(['', 'ann', 'by:ann', 'acknowledged gas', 'flow low'].map(found)).toEqual([[9, 8, 7], [9, 8], [9], [7], [9, 8]]);
  });
});

it('the journal shows the raising value by its label, or as a code if it has none', () => {
  const raised = (value: bigint) =>
    create(AlarmJournalEntrySchema, {
      transition: 'RAISED',
      value: { kind: { case: 'unsigned', value } },
    });
  expect(
    [4n, 5n].map((code) => describeEntry(raised(code), { labels: { 4: 'fault' }, unit: '' })),
  ).toEqual(['fault', '5']);
});
