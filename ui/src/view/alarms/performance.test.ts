import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { AlarmJournalEntrySchema, AlarmStatusSchema } from '../../gen/labkeeper/v1/alarm_pb.js';
import { chatteringAlarms, metricsOf, floodOf } from './performance';

const MINUTE = 60_000;
const ns = (minute: number) => BigInt(Math.round(minute * MINUTE)) * 1_000_000n;

/** A journal event. Lists of them are in chronological order. */
type JournalEvent = readonly [
  minute: number,
  alarm: string,
  transition?: string,
  priority?: string,
];
const journal = (...events: readonly JournalEvent[]) =>
  events
    .map(([minute, alarm, transition = 'RAISED', priority = 'low'], i) =>
      create(AlarmJournalEntrySchema, {
        number: BigInt(i + 1),
        timeUnixNs: ns(minute),
        alarm,
        transition,
        priority,
        announced: transition === 'RAISED',
      }),
    )
    .reverse();

const FLOW = 'cryo/chiller-1/flow/low';
const HEAD = 'cryo/cryostat-1/cold_head/too_warm';
const GAUGE = 'vacuum/stand-1/gauge/high';
const DOOR = 'gas/gas-1/door/open';

/**
 * One hour with ten alarms in its third ten minutes, one chattering alarm, and one alarm from
 * before.
 */
const HOUR: readonly JournalEvent[] = [
  [-5, DOOR],
  [1, FLOW, 'RAISED', 'high'],
  [2, FLOW, 'ACK'],
  [9.9, HEAD, 'RAISED', 'critical'],
  ...Array.from({ length: 9 }, (_, i): JournalEvent => [20 + i, `gas/gas-1/sensor-${i}/range`]),
  [29.5, FLOW, 'RAISED', 'high'],
  [40, GAUGE, 'RAISED', 'medium'],
  [40.2, GAUGE, 'CLEARED', 'medium'],
  [40.4, GAUGE, 'RAISED', 'medium'],
  [40.9, GAUGE, 'RAISED', 'medium'],
  [50, DOOR, 'CHATTERING'],
  [60, HEAD, 'RAISED', 'critical'],
];

describe('the metrics of an hour', () => {
  const active = (alarm: string, minute: number, state = 'acknowledged') =>
    create(AlarmStatusSchema, { alarm, state, active: true, raisedUnixNs: ns(minute) });
  const alarms = [active(DOOR, -1441), active(FLOW, -1300), active(HEAD, -2000, 'shelved')];
  const metrics = metricsOf(journal(...HOUR), alarms, { from: 0, to: 60 * MINUTE });

  it('count new alarms per ten minutes and on average', () => {
    expect([metrics.count, metrics.perPeriod, metrics.floods]).toEqual([
      15,
      [2, 0, 10, 0, 3, 0],
      1,
    ]);
    expect(metrics.rate).toBeCloseTo(2.5);
  });
  it('give the distribution of priorities', () => {
    expect(metrics.split.map(({ percent }) => Math.round(percent * 10) / 10)).toEqual([
      6.7, 13.3, 20, 60,
    ]);
  });
  it('list the ten most frequent alarms', () => {
    // prettier-ignore
    expect(metrics.top.slice(0, 3)).toEqual([{ alarm: GAUGE, count: 3 }, { alarm: FLOW, count: 2 }, { alarm: HEAD, count: 1 }]);
    expect(metrics.top).toHaveLength(10);
  });
  it('list chattering alarms, and alarms active for over a day', () => {
    expect(metrics.chattering).toEqual([DOOR, GAUGE]);
    expect(metrics.stale.map(({ alarm }) => alarm)).toEqual([DOOR]);
  });
  it('are zero without events', () => {
    expect(metricsOf([], [], { from: 0, to: 20 * MINUTE })).toMatchObject({
      count: 0,
      rate: 0,
      perPeriod: [0, 0],
      top: [],
      stale: [],
    });
  });
});

it('three occurrences in more than a minute are not chattering', () => {
  expect(chatteringAlarms(journal([0, FLOW], [0.5, FLOW], [1, FLOW]))).toEqual([]);
  expect(chatteringAlarms(journal([0, FLOW], [0.5, FLOW], [0.9, FLOW]))).toEqual([FLOW]);
});

describe('a flood', () => {
  const burst = (from: number, count: number, area = 'gas') =>
    Array.from({ length: count }, (_, i): JournalEvent => [from + i / 10, `${area}/x/t${i}/a`]);
  const floodAt = (minute: number, ...events: readonly JournalEvent[]) =>
    floodOf(journal(...events), minute * MINUTE);

  it('begins with the tenth alarm in ten minutes, and names the first', () => {
    expect(floodAt(3, [0, FLOW], ...burst(2, 8))).toBeUndefined();
    expect(floodAt(3, [-11, HEAD], [0, FLOW], ...burst(2, 9))).toEqual({
      beganMs: 0,
      first: FLOW,
      count: 10,
      area: 'gas',
      areaCount: 9,
    });
  });
  it('lasts while there are five alarms in ten minutes, and a later flood is separate', () => {
    const first = [...burst(0, 10), ...burst(8, 5, 'cryo')];
    expect(floodAt(17.9, ...first)).toMatchObject({ beganMs: 0, count: 15 });
    expect(floodAt(18, ...first)).toBeUndefined();
    expect(floodAt(32, ...first, ...burst(31, 10))).toMatchObject({
      beganMs: 31 * MINUTE,
      count: 10,
    });
  });
});
