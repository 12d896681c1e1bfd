import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { AlarmStatusSchema, ListAlarmsResponseSchema } from '../../gen/labkeeper/v1/alarm_pb.js';
import {
  GetClusterStatusResponseSchema,
  NodeRole,
  type SegmentStatusSchema,
} from '../../gen/labkeeper/v1/cluster_pb.js';
import { ControlSchema } from '../../gen/labkeeper/v1/control_pb.js';
import { SiteSchema } from '../../gen/labkeeper/v1/site_pb.js';
import { ValueSchema } from '../../gen/labkeeper/v1/value_pb.js';
import { type StatusInput, statusOf } from './status';

const NOW = Date.UTC(2026, 10, 22, 16, 24, 7);
const MIN = 60_000;
const ago = (minutes: number) => BigInt(NOW - minutes * MIN) * 1_000_000n;
const kelvin = (value: number) => create(ValueSchema, { kind: { case: 'number', value } });

const TOO_WARM = 'cryo/cryostat-1/cold_head/too_warm';
const SITE = create(SiteSchema, {
  devices: {
    'cryostat-1': {
      segment: 'cryo',
      tags: { cold_head: { alarms: [{ name: 'too_warm', type: 'hi', limit: 5 }] } },
    },
    'magnet-1': { segment: 'magnet' },
    'gas-1': { segment: 'gas' },
  },
});
const segment = (name: string, more: MessageInitShape<typeof SegmentStatusSchema> = {}) => ({
  ...{ name, owner: 'lab-b', home: 'lab-b', leaseRemainingMs: 900n, devices: 2, devicesOnline: 2 },
  ...more,
});
const clusterOf = (gas: MessageInitShape<typeof SegmentStatusSchema> = {}, lost: string[] = []) =>
  create(GetClusterStatusResponseSchema, {
    nodes: ['lab-a', 'lab-b', 'lab-c'].map((name) => ({
      name,
      role: lost.includes(name) ? NodeRole.UNREACHABLE : NodeRole.FOLLOWER,
    })),
    segments: [segment('cryo'), segment('magnet'), segment('gas', gas)],
  });
const WARM = {
  ...{
    alarm: TOO_WARM,
    state: 'unacknowledged',
    priority: 'critical',
    active: true,
    raisedUnixNs: ago(4),
    unit: 'K',
    value: kelvin(5.1),
  },
  ...{ action: 'Ramp magnet-1 to zero.', responseTimeMs: BigInt(15 * MIN) },
};
const listOf = (...alarms: MessageInitShape<typeof AlarmStatusSchema>[]) =>
  create(ListAlarmsResponseSchema, { alarms });

const status = (input: Partial<StatusInput> = {}) =>
  statusOf({
    link: { phase: 'live', sinceMs: 30, reachable: 3, known: 3 },
    isFresh: true,
    cluster: clusterOf(),
    alarms: listOf(),
    alarmsAsOfMs: undefined,
    site: SITE,
    control: [],
    goodValueOf: () => kelvin(5.62),
    isReplay: false,
    nowMs: NOW,
    ...input,
  });

describe('a restore rehearsal', () => {
  const cluster = { ...clusterOf({ owner: '', leaseRemainingMs: 0n }), rehearsal: true };

  it('is reported instead of unowned segments and alarms, also before the alarms have loaded', () => {
    for (const alarms of [listOf(), listOf(WARM), undefined])
      expect(status({ cluster, alarms })).toEqual({
        kind: 'unknown',
        title: 'This node is a restore rehearsal.',
        advice: 'It shows a backup and controls no device.',
        context: '',
      });
    expect(status({ cluster: { ...cluster, rehearsal: false } }).title).toBe(
      'No node controls gas.',
    );
  });

  it('does not hide that the node has stopped responding', () => {
    expect(
      status({ cluster, link: { phase: 'connecting', sinceMs: MIN, reachable: 0, known: 1 } })
        .title,
    ).toBe('No node responds.');
  });
});

describe('a held tag', () => {
  it('is named, also without an alarm', () => {
    expect(status({ cluster: clusterOf({ held: [{ tag: 'gas/gas-1/flow' }] }) }).title).toBe(
      'gas/gas-1/flow is held.',
    );
  });

  it('links the alarm of its stalled ramp to its device', () => {
    const alarm = {
      alarm: 'system/ramp-stalled/magnet-1',
      state: 'unacknowledged',
      priority: 'high',
      active: true,
      raisedUnixNs: ago(4),
    };
    expect(status({ alarms: listOf(alarm) })).toMatchObject({
      title: 'A ramp has stopped after a takeover: magnet-1, for 4 min.',
      target: { path: 'magnet/magnet-1' },
    });
  });
});

describe('normal operation', () => {
  it('is reported with the numbers of segments and devices', () => {
    expect(status()).toEqual({
      kind: 'normal',
      title: 'Nothing needs attention.',
      advice: '3 of 3 segments are controlled, 6 of 6 devices respond.',
      context: '',
    });
  });
  it('is never reported without current data', () => {
    for (const unknown of [
      { alarms: undefined },
      { cluster: undefined },
      { alarmsAsOfMs: NOW - 9_000 },
      { isFresh: false },
    ])
      expect(status(unknown).kind).toBe('unknown');
  });
  it('is not reported while an alarm cannot be evaluated, unless that alarm is silenced', () => {
    const alarm = {
      alarm: TOO_WARM,
      state: 'normal',
      priority: 'critical',
      badQuality: 'bad:no_value',
    };
    expect(status({ alarms: listOf(alarm) })).toMatchObject({
      kind: 'unknown',
      title: '1 alarm cannot be evaluated.',
    });
    for (const silenced of [{ state: 'suppressed' }, { priority: 'diagnostic' }])
      expect(status({ alarms: listOf({ ...alarm, ...silenced }) }).kind).toBe('normal');
  });
  it('mentions shelved alarms', () => {
    expect(status({ alarms: listOf({ ...WARM, state: 'shelved' }) })).toMatchObject({
      kind: 'normal',
      context: '1 alarm is shelved.',
    });
  });
});

describe('an alarm', () => {
  it('is reported with its value, limit, guidance, remaining time and device owners', () => {
    const control = [create(ControlSchema, { scope: 'segment/magnet', holder: 'ben' })];
    expect(status({ alarms: listOf(WARM), control })).toMatchObject({
      kind: 'alarm',
      title: 'Cold head is too warm: 5.620 K, above 5 K, for 4 min.',
      advice: 'Ramp magnet-1 to zero. 11 min left.',
      context: 'cryostat-1 and magnet-1 are owned by lab-b. ben has control of magnet-1.',
      priority: 1,
      target: { name: 'magnet-1', path: 'magnet/magnet-1' },
    });
  });
  it('is reported as overdue', () => {
    expect(status({ alarms: listOf({ ...WARM, raisedUnixNs: ago(18) }) }).advice).toBe(
      'Ramp magnet-1 to zero. This was due at 16:21.',
    );
  });
  it('labels a value that is not current', () => {
    expect(status({ alarms: listOf(WARM), goodValueOf: () => undefined }).title).toContain(
      'last known 5.100 K',
    );
  });
  it('comes before cleared and less urgent alarms, even if it is acknowledged', () => {
    const acknowledged = {
      ...WARM,
      acknowledged: true,
      acknowledgedBy: 'ann',
      acknowledgedUnixNs: ago(2),
      occurrence: 3n,
    };
    // prettier-ignore
    const comments = [{ occurrence: 2n, text: 'old' }, { occurrence: 3n, text: 'ramping down' }];
    const cleared = { ...WARM, alarm: 'gas/gas-1/argon/low', active: false, sinceUnixNs: ago(1) };
    const result = status({
      alarms: listOf(
        cleared,
        { ...WARM, alarm: 'gas/gas-1/oxygen/low', priority: 'high' },
        { ...acknowledged, comments },
      ),
    });
    expect(result.alarm?.alarm).toBe(TOO_WARM);
    expect(result.context).toContain('Not locked. ann acknowledged it at 16:22: “ramping down”');
  });
  it('that has cleared is shown until it is acknowledged', () => {
    const cleared = { ...WARM, state: 'returned', active: false, sinceUnixNs: ago(1) };
    expect(status({ alarms: listOf(cleared) })).toMatchObject({
      title: 'Cleared at 16:23, not acknowledged: Cold head is too warm.',
      advice: 'Ramp magnet-1 to zero.',
    });

    const lost = { ...cleared, alarm: 'system/node-lost/lab-a', text: 'lab-a is not responding' };
    expect(status({ alarms: listOf(lost) })).toMatchObject({
      title: 'Cleared at 16:23, not acknowledged: The node does not respond (lab-a).',
      advice: 'Earlier message: lab-a is not responding. Ramp magnet-1 to zero.',
    });
  });
  it('of a communication fault names the device', () => {
    const silent = {
      ...WARM,
      alarm: 'gas/gas-1/comm-fault',
      priority: 'medium',
      action: 'Look at its cable.',
    };
    expect(status({ alarms: listOf(silent) })).toMatchObject({
      title: 'gas-1 is not responding, for 4 min.',
      target: { name: 'gas-1' },
    });
  });
  it('of a node links to the cluster page', () => {
    expect(
      status({ alarms: listOf({ ...WARM, alarm: 'system/node-lost/lab-a', action: '' }) }),
    ).toMatchObject({
      title: 'lab-a is down. The other nodes control all equipment.',
      target: 'cluster',
    });
  });
});

it('a flood follows the worst alarm, with its count, area and first alarm', () => {
  const alarms = create(ListAlarmsResponseSchema, {
    alarms: [WARM],
    floods: [
      { area: 'magnet', beganUnixNs: ago(3), firstOut: 'magnet/magnet-1/leads/hot', alarms: 10n },
      { area: 'cryo', beganUnixNs: ago(6), firstOut: 'cryo/rack/slot/high', alarms: 21n },
      { area: 'gas', beganUnixNs: ago(90), endedUnixNs: ago(60), alarms: 99n },
    ],
  });
  expect(status({ alarms })).toMatchObject({
    title: expect.stringContaining('Cold head'),
    context: expect.stringMatching(
      /^Flood: 31 alarms in 6 min, 21 of them in cryo\. The first .*rack/,
    ),
    alarm: { alarm: TOO_WARM },
  });
});

describe('a segment without an owner', () => {
  const unowned = { owner: '', leaseRemainingMs: undefined, sinceUnixMs: BigInt(NOW - 12_000) };
  it('is reported before any alarm, with the node to start', () => {
    expect(status({ cluster: clusterOf(unowned, ['lab-b']), alarms: listOf(WARM) })).toMatchObject({
      kind: 'dead',
      title: 'No node has controlled gas since 16:23:55 UTC.',
      advice: 'Start lab-b. Until then its values are stale, and nothing can be set.',
      target: 'cluster',
    });
  });
  it('is not reported during a takeover', () => {
    const cluster = clusterOf({ ...unowned, sinceUnixMs: BigInt(NOW - 900) });
    expect(status({ cluster, alarms: listOf(WARM) }).title).toContain('Cold head');
    expect(status({ cluster }).advice).toContain('2 of 3 segments are controlled');
    expect(status({ cluster })).toMatchObject({
      kind: 'unknown',
      title: 'Waiting for a takeover.',
    });
  });
});

describe('no leader', () => {
  const link = { phase: 'lost', sinceMs: 8_000, reachable: 1, known: 3 } as const;
  it('reports how many nodes must run', () => {
    expect(status({ link, alarms: listOf(WARM) })).toMatchObject({
      kind: 'dead',
      title: 'No leader: 1 of 3 nodes responds.',
      advice: 'Start another node: 2 of 3 must run. Until then nothing can be set or acknowledged.',
      context: 'No leader since 16:23:59 UTC. The data below is stale.',
    });
  });
  it('distinguishes no responding node from nodes that cannot elect a leader', () => {
    expect(status({ link: { ...link, reachable: 0 } }).title).toBe('No node responds.');
    expect(status({ link: { ...link, reachable: 2 } }).advice).toContain(
      'do not agree on a leader',
    );
  });
  it('keeps the previous status during an election, with its time', () => {
    const result = status({
      link: { ...link, sinceMs: 700 },
      alarms: listOf(WARM),
      alarmsAsOfMs: NOW - 700,
    });
    expect(result.title).toContain('Cold head is too warm');
    expect(result.context).toContain('As of 16:24:06 UTC.');
  });
});
