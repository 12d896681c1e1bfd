import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { AlarmJournalEntrySchema, AlarmStatusSchema } from '../gen/labkeeper/v1/alarm_pb.js';
import { ListAuditResponseSchema } from '../gen/labkeeper/v1/audit_pb.js';
import { GetClusterStatusResponseSchema } from '../gen/labkeeper/v1/cluster_pb.js';
import { HistoryGapReason, TagHistorySchema } from '../gen/labkeeper/v1/history_pb.js';
import { AlarmSchema } from '../gen/labkeeper/v1/site_pb.js';
import { Quality } from '../gen/labkeeper/v1/value_pb.js';
import { alarmsAt, clusterAt, readingsAt } from './replay';

const AT = Date.UTC(2026, 11, 17, 16, 19, 25);
const ns = (ms: number) => BigInt(ms) * 1_000_000n;
const bytes = (numbers: Float64Array | BigInt64Array) => new Uint8Array(numbers.buffer);

/** Builds a tag's history. Row times are in ms, relative to the replay time. */
function history(
  tag: string,
  rows: [at: number, value: number, quality?: Quality][],
  more: MessageInitShape<typeof TagHistorySchema> = {},
) {
  return create(TagHistorySchema, {
    ...{ tag, type: 'f32', unit: 'K' },
    timeMs: bytes(BigInt64Array.from(rows, ([at]) => BigInt(AT + at))),
    value: bytes(Float64Array.from(rows, ([, value]) => value)),
    quality: Uint8Array.from(rows, ([, , quality = Quality.GOOD]) => quality),
    ...more,
  });
}

describe('a tag at the replay time', () => {
  const read = (...messages: ReturnType<typeof history>[]) =>
    readingsAt(AT, messages, undefined, () => 'lab-a');

  it('has the value and setpoint in effect then, however old their records are', () => {
    // prettier-ignore
    const [reading] = read(history('cryo/a/t', [[-50_000, 4.2], [10, 9]]), history('cryo/a/t@setpoint', [[-9_000_000, 4]]));
    expect(reading).toMatchObject({
      tag: 'cryo/a/t',
      unit: 'K',
      owner: 'lab-a',
      setpoint: { value: { kind: { value: 4 } } },
    });
    expect(reading?.sample).toMatchObject({
      timeUnixNs: ns(AT),
      quality: Quality.GOOD,
      value: { kind: { value: 4.2 } },
    });
  });

  it('never has good quality where no value was recorded', () => {
    const gap = (reason: HistoryGapReason) => ({
      gaps: [{ fromUnixMs: BigInt(AT - 5), toUnixMs: BigInt(AT + 5), reason }],
    });
    // prettier-ignore
    const quality = (...[rows, more]: [Parameters<typeof history>[1], Parameters<typeof history>[2]?]) => read(history('a/b/c', rows, more))[0]?.sample?.quality;
    expect(quality([[-10, 4]], gap(HistoryGapReason.NO_OWNER))).toBe(Quality.BAD_NOT_OWNED);
    expect(quality([[-10, 4]], gap(HistoryGapReason.EXPIRED))).toBe(Quality.UNSPECIFIED);
    expect(quality([])).toBe(Quality.UNSPECIFIED);
    expect(quality([[-10, 4, Quality.BAD_TIMEOUT]])).toBe(Quality.BAD_TIMEOUT);
    // An hourly mean is not a reading.
    expect(quality([[-10, 4]], { intervalMs: 3_600_000n })).toBe(Quality.UNCERTAIN_STALE);
  });
});

describe('alarms at the replay time', () => {
  const entry = (alarm: string, at: number, transition: string, state: string, more = {}) =>
    create(AlarmJournalEntrySchema, {
      alarm,
      timeUnixNs: ns(AT + at),
      transition,
      state,
      priority: 'high',
      occurrence: 1n,
      ...more,
    });
  const present = [
    create(AlarmStatusSchema, { alarm: 'a/b/c/old', state: 'acknowledged', priority: 'low' }),
  ];
  const config = () => ({ alarm: create(AlarmSchema, { guidance: 'Look.' }), unit: 'K' });
  // Newest first.
  const journal = [
    entry('a/b/c/hi', 9_000, 'CLEARED', 'normal'),
    entry('a/b/c/late', 5_000, 'RAISED', 'unacknowledged'),
    entry('a/b/c/hi', 4_000, 'ACK', 'acknowledged', { actor: 'ann' }),
    entry('a/b/c/hi', -2_000, 'RAISED', 'unacknowledged'),
    entry('a/b/c/late', -9_000, 'CLEARED', 'normal'),
  ];

  it('have the state that they had then, and exclude later alarms', () => {
    const alarms = alarmsAt(AT, present, journal, config);
    expect(alarms.map(({ alarm }) => alarm)).toEqual(['a/b/c/hi', 'a/b/c/old']);
    expect(alarms[0]).toMatchObject({
      active: true,
      acknowledged: false,
      raisedUnixNs: ns(AT - 2_000),
      action: 'Look.',
      unit: 'K',
    });
    expect(alarmsAt(AT + 4_500, present, journal, config)[0]).toMatchObject({
      acknowledged: true,
      acknowledgedBy: 'ann',
      active: true,
    });
    expect(alarmsAt(AT - 2_500, present, journal, config).map(({ alarm }) => alarm)).toEqual([
      'a/b/c/old',
    ]);
  });

  it('are unacknowledged again after an escalation', () => {
    // prettier-ignore
    const steps = [[-100, 'ESCALATED', 'unacknowledged'], [-200, 'ACK', 'acknowledged'], [-300, 'RAISED', 'unacknowledged']] as const;
    const escalated = [
      entry('a/b/c/hi', 500, 'ACK', 'acknowledged'),
      ...steps.map(([at, transition, state]) => entry('a/b/c/hi', at, transition, state)),
    ];
    expect(
      [-150, 0].map((ms) => alarmsAt(AT + ms, [], escalated, config)[0]?.acknowledged),
    ).toEqual([true, false]);
  });

  it('include the expiry of a shelved alarm', () => {
    // prettier-ignore
    const shelf = [entry('a/b/c/hi', 7_000, 'UNSHELVED-AUTO', 'normal'), entry('a/b/c/hi', -100, 'SHELVED', 'shelved', { actor: 'ben', text: 'tests' })];
    expect(alarmsAt(AT, [], shelf, config)[0]?.shelf).toMatchObject({
      by: 'ben',
      reason: 'tests',
      untilUnixNs: ns(AT + 7_000),
    });
  });
});

describe('a segment’s owner at the replay time', () => {
  const segments = [{ name: 'cryo', owner: 'lab-b', sinceUnixMs: BigInt(AT + 300) }];
  const takeovers = [
    {
      segment: 'cryo',
      from: 'lab-a',
      to: 'lab-b',
      epoch: 9n,
      beganUnixMs: BigInt(AT),
      assignedMs: 300n,
      enabledMs: 800n,
    },
  ];
  const cluster = create(GetClusterStatusResponseSchema, { segments, takeovers });
  const owners = (times: number[], moves: MessageInitShape<typeof ListAuditResponseSchema> = {}) =>
    times.map(
      (ms) =>
        clusterAt(AT + ms, cluster, create(ListAuditResponseSchema, moves)).segments[0]?.owner,
    );

  it('is empty from the loss of one owner until the next has control', () => {
    expect(owners([-1, 100, 500, 1_000])).toEqual(['lab-a', '', '', 'lab-b']);
  });

  it('does not depend on the wording of an audit entry', () => {
    const ownerChange = { from: 'lab-c', to: 'lab-a', epoch: 8n, enabledMs: 3_000n };
    const entries = [{ target: 'cryo', timeUnixNs: ns(AT - 6_000), detail: 'any', ownerChange }];

    expect(owners([-9_001, -9_000, -6_000], { entries })).toEqual(['lab-c', '', 'lab-a']);
  });

  it('comes from the audit log before the recent takeovers, as far back as it is retained', () => {
    const entry = (ms: number, detail: string) => ({
      target: 'cryo',
      timeUnixNs: ns(AT + ms),
      detail,
    });
    const entries = [
      entry(-8_000, "lab-c -> nobody (epoch 7): the owner's session ran out"),
      entry(-6_000, '(none) -> lab-a (epoch 8): the owner stopped responding'),
      entry(
        -5_700,
        "lab-c -> lab-a (epoch 8): the owner's session ran out; in control again after 3200 ms: assigned +3000, connected +3100",
      ),
    ];
    const moves = { entries, keptFromUnixMs: BigInt(AT - 20_000) };
    expect(owners([-20_001, -9_001, -9_000, -5_801, -5_800], moves)).toEqual([
      'an unknown node',
      'lab-c',
      '',
      '',
      'lab-a',
    ]);
  });
});
