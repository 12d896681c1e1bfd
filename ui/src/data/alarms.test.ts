import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { describeAlarm, priorityOf, tagOfAlarm, priorityName } from '../format/alarm';
import { AlarmStatusSchema } from '../gen/labkeeper/v1/alarm_pb.js';
import { summaryOf, worstByTag, worstFirst } from './alarms';

const alarm = (path: string, priority: string, state: string) =>
  create(AlarmStatusSchema, {
    alarm: path,
    priority,
    state,
    acknowledged: !['unacknowledged', 'returned'].includes(state),
  });

const ALARMS = [
  alarm('cryo/cryostat-1/cold_head/too_warm', 'critical', 'unacknowledged'),
  alarm('furnace/furnace-1/zone3/lags', 'medium', 'returned'),
  alarm('cryo/cryostat-1/cold_head/drifts', 'high', 'acknowledged'),
  alarm('gas/gas-1/argon/low', 'high', 'shelved'),
  alarm('gas/gas-1/oxygen/low', 'critical', 'suppressed'),
  alarm('laser/laser-1/power/low', 'low', 'normal'),
];

describe('a list of alarms', () => {
  it('counts annunciated alarms, and shelved ones separately', () => {
    const { counts, unacknowledged, shelved } = summaryOf(ALARMS);
    expect(counts.map(({ count }) => count)).toEqual([1, 1, 1, 0]);
    expect([unacknowledged, shelved]).toEqual([2, 1]);
  });
  it('marks each tag with its most urgent alarm', () => {
    const marks = worstByTag(ALARMS);
    expect(marks.get('cryo/cryostat-1/cold_head')).toBe(ALARMS[0]);
    expect(marks.has('gas/gas-1/argon')).toBe(false);
  });
});

describe('alarm sorting', () => {
  it('puts active alarms first, then orders by priority, unacknowledged first, and oldest first', () => {
    const row = (name: string, priority: string, more: object) =>
      create(AlarmStatusSchema, { alarm: name, priority, state: 'unacknowledged', ...more });
    const rows = [
      row('acknowledged', 'high', { acknowledged: true, active: true, raisedUnixNs: 1n }),
      row('cleared', 'high', { raisedUnixNs: 1n }),
      row('late', 'high', { active: true, raisedUnixNs: 3n }),
      row('early', 'high', { active: true, raisedUnixNs: 2n }),
      row('low priority', 'low', { active: true, raisedUnixNs: 1n }),
      row('shelved', 'critical', { active: true, state: 'shelved' }),
      row('worst', 'critical', { acknowledged: true, active: true, raisedUnixNs: 9n }),
    ];
    expect(worstFirst(rows).map(({ alarm }) => alarm)).toEqual([
      'worst',
      'early',
      'late',
      'acknowledged',
      'low priority',
      'cleared',
    ]);
  });
});

describe('an alarm', () => {
  it('is described by its problem and location', () => {
    const description = (path: string) => Object.values(describeAlarm(path)).join(' at ');
    expect(description('cryo/cryostat-1/cold_head/too_warm')).toBe(
      'Cold head is too warm at cryostat-1',
    );
    expect(description('cryo/chiller-1/comm-fault')).toBe('Not responding at chiller-1');
    expect(description('system/node-lost/lab-a')).toBe('The node does not respond at lab-a');
    expect(description('interlock/furnace-door/tripped')).toBe('Interlock tripped at furnace-door');
  });
  it.each([
    ['a/chiller/low_flow/low_flow', 'Low flow'],
    ['a/chiller/flow/low_flow', 'Low flow'],
    ['a/chiller/flow/low', 'Flow is low'],
    ['a/chiller/flow/range', 'Flow is out of range'],
    ['a/supply/high_voltage/high', 'High voltage is high'],
    ['a/anneal/journal_full/run', "The run's journal is full"],
    ['system/outage/holds', 'Setpoints are held after an outage'],
    ['system/newer-kind/a', 'Newer kind'],
  ])('%s has the title %s', (path, title) => {
    expect(describeAlarm(path).displayName).toBe(title);
  });
  it('may belong to a tag', () => {
    expect(tagOfAlarm('cryo/cryostat-1/cold_head/too_warm')).toBe('cryo/cryostat-1/cold_head');
    expect(tagOfAlarm('cryo/chiller-1/comm-fault')).toBe('');
  });
  it('has one of four priorities, or none', () => {
    expect(['critical', 'high', 'medium', 'low', 'diagnostic', 'new'].map(priorityOf)).toEqual([
      1,
      2,
      3,
      4,
      undefined,
      undefined,
    ]);
    expect(priorityName(2)).toBe('high');
  });
});
