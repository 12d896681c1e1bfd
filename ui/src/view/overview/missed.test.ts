import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { AlarmJournalEntrySchema } from '../../gen/labkeeper/v1/alarm_pb.js';
import { AuditEntrySchema } from '../../gen/labkeeper/v1/audit_pb.js';
import { TakeoverStatusSchema } from '../../gen/labkeeper/v1/cluster_pb.js';
import { missedEvents, summarizeMissed } from './missed';

const entry = (
  actor: string,
  action: string,
  more: MessageInitShape<typeof AuditEntrySchema> = {},
) =>
  create(AuditEntrySchema, {
    ...{ actor, action, target: 'cryo/chiller-1/flow', detail: '4 -> 5', timeUnixNs: 2_000_000n },
    ...more,
  });
const raised = (more: MessageInitShape<typeof AlarmJournalEntrySchema> = {}) =>
  create(AlarmJournalEntrySchema, {
    alarm: 'gas/gas-1/argon/low',
    transition: 'RAISED',
    announced: true,
    timeUnixNs: 3_000_000n,
    ...more,
  });
const takeover = (segment: string, enabledMs?: bigint) =>
  create(TakeoverStatusSchema, {
    segment,
    from: 'lab-a',
    to: 'lab-b',
    beganUnixMs: 1n,
    ...(enabledMs && { enabledMs }),
  });

const NOTHING = { audit: [], alarms: [], isTruncated: false };

it('summarizes alarms, commands and takeovers in one line', () => {
  const audit = [
    entry('ben', 'setpoint'),
    entry('ben', 'setpoint'),
    entry('ann', 'setpoint'),
    entry('ann', 'action'),
  ];
  expect(
    summarizeMissed({ ...NOTHING, audit, alarms: [raised(), raised()] }, [takeover('cryo', 810n)]),
  ).toBe(
    '2 new alarms, ben set 2 values and ann set 1 value, ann called 1 action, cryo moved from lab-a to lab-b in 0.8 s',
  );
});

it('uses counts when there are too many names', () => {
  const audit = ['ann', 'ben', 'cem', 'ben'].map((actor) => entry(actor, 'setpoint'));
  // prettier-ignore
  expect(summarizeMissed({ ...NOTHING, audit }, ['a', 'b', 'c'].map((name) => takeover(name)))).toBe('3 users set 4 values, 3 segments moved');
});

it('omits refused commands, other audit entries and unannounced alarms', () => {
  const audit = [entry('ben', 'setpoint', { refused: 'LAB3005' }), entry('ben', 'alarm')];
  const alarms = [raised({ transition: 'ACK' }), raised({ announced: false })];
  expect(summarizeMissed({ ...NOTHING, audit, alarms }, [])).toBe('');
  expect(missedEvents({ ...NOTHING, audit, alarms }, [])).toEqual([]);
});

it('puts changed limits and parameters first, and lists both values with the reason', () => {
  const audit = [
    entry('ben', 'setpoint'),
    entry('ann', 'parameter', { target: 'device/anneal', detail: 'run 2: top: 30 V -> 55 V' }),
    entry('ann', 'limit', {
      target: 'a/psu/temperature/hot',
      detail: 'alarm limit: 60 degC -> 95 degC',
      reason: 'the fan is broken',
    }),
  ];

  expect(summarizeMissed({ ...NOTHING, audit }, [])).toBe(
    'ann changed 1 limit, ann changed 1 parameter, ben set 1 value',
  );
  expect(missedEvents({ ...NOTHING, audit: audit.slice(1) }, []).map(({ text }) => text)).toEqual([
    'anneal: run 2: top: 30 V → 55 V',
    'a/psu/temperature/hot: alarm limit: 60 °C → 95 °C (the fan is broken)',
  ]);
});

it('lists the events, newest first', () => {
  expect(
    missedEvents({ ...NOTHING, audit: [entry('ben', 'setpoint')], alarms: [raised()] }, [
      takeover('cryo'),
    ]),
  ).toEqual([
    { ms: 3, text: 'Argon is low, gas-1', actor: '' },
    { ms: 2, text: 'cryo/chiller-1/flow: 4 → 5', actor: 'ben' },
    { ms: 1, text: 'cryo: lab-a → lab-b', actor: '' },
  ]);
});
