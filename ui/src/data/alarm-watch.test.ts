import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { AlarmStatusSchema, WatchAlarmsResponseSchema } from '../gen/labkeeper/v1/alarm_pb.js';
import { AlarmWatch } from './alarm-watch';

const alarm = (
  name: string,
  letter: string,
  more: MessageInitShape<typeof AlarmStatusSchema> = {},
) =>
  create(AlarmStatusSchema, {
    alarm: name,
    letter,
    state: letter === 'A' ? 'normal' : 'other',
    priority: 'high',
    active: letter !== 'A',
    ...more,
  });
const message = (fields: MessageInitShape<typeof WatchAlarmsResponseSchema>) =>
  create(WatchAlarmsResponseSchema, fields);
const names = (list: ReturnType<AlarmWatch['apply']>) => list?.alarms.map(({ alarm }) => alarm);

describe('pushed alarms', () => {
  it('form a list once all parts have arrived, and are then updated', () => {
    const watch = new AlarmWatch();
    const flood = { area: 'cryo', alarms: 12n };
    expect(
      watch.apply(
        message({ snapshot: true, alarms: [alarm('a', 'B')], floods: [flood], more: true }),
      ),
    ).toBeUndefined();
    const list = watch.apply(message({ alarms: [alarm('b', 'B')], logIndex: 7n }));
    expect([names(list), list?.floods.length, list?.logIndex]).toEqual([['a', 'b'], 1, 7n]);
    expect(names(watch.apply(message({ alarms: [alarm('a', 'A'), alarm('c', 'B')] })))).toEqual([
      'b',
      'c',
    ]);
    expect(
      names(
        watch.apply(
          message({ removed: ['b'], alarms: [alarm('d', 'A', { badQuality: 'timeout' })] }),
        ),
      ),
    ).toEqual(['c', 'd']);
    expect(names(watch.apply(message({ snapshot: true, alarms: [alarm('e', 'B')] })))).toEqual([
      'e',
    ]);
  });

  it('are sorted in the same order as a node’s list', () => {
    const [acknowledged, low, late, early, shelved] = [
      alarm('acknowledged', 'C', { priority: 'critical', acknowledged: true, raisedUnixNs: 2n }),
      alarm('low', 'B', { priority: 'low', raisedUnixNs: 3n }),
      alarm('late', 'B', { raisedUnixNs: 5n }),
      alarm('early', 'B', { raisedUnixNs: 4n }),
      alarm('shelved', 'E', { priority: 'critical', raisedUnixNs: 1n }),
    ];
    const list = new AlarmWatch().apply(
      message({ snapshot: true, alarms: [shelved, acknowledged, low, late, early] }),
    );
    expect(names(list)).toEqual(['early', 'late', 'low', 'acknowledged', 'shelved']);
  });
});
