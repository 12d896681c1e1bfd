import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { pendingTakeover } from '../../data/controlled';
import { describeFencing } from '../../format/fencing';
import {
  GrantCause,
  SegmentStatusSchema,
  TakeoverStatusSchema,
} from '../../gen/labkeeper/v1/cluster_pb.js';
import { describeCause, formatMs, describeControlGap, movesOf } from './takeover';

const makeTakeover = (more: object = {}) =>
  create(TakeoverStatusSchema, {
    ...{
      segment: 'cryo',
      from: 'n1',
      to: 'n2',
      epoch: 3n,
      cause: GrantCause.SESSION_EXPIRED,
      beganUnixMs: 100_000n,
    },
    ...{
      endedMs: 1_810n,
      assignedMs: 1_810n,
      connectedMs: 1_840n,
      readMs: 1_902n,
      enabledMs: 1_911n,
    },
    ...more,
  });
const segment = create(SegmentStatusSchema, { name: 'cryo', owner: 'n2', epoch: 3n });

describe('a takeover', () => {
  it('reports the time until its last segment was controlled again', () => {
    expect(
      describeControlGap({ takeovers: [makeTakeover(), makeTakeover({ enabledMs: 840n })] }),
    ).toBe('controlled again after 1\u2009911 ms');
    expect([formatMs(1_840n), formatMs(undefined)]).toEqual(['1\u2009840 ms', '–']);
  });

  it('is in progress until the owner has control, and only in the current epoch', () => {
    const pending = makeTakeover({
      connectedMs: undefined,
      readMs: undefined,
      enabledMs: undefined,
    });
    expect(describeControlGap({ takeovers: [makeTakeover(), pending] })).toBe('in progress');
    expect(pendingTakeover(segment, [pending])).toBe(pending);
    expect(pendingTakeover(segment, [makeTakeover()])).toBeUndefined();
    expect(pendingTakeover(segment, [{ ...pending, epoch: 2n }])).toBeUndefined();
    expect(pendingTakeover({ ...segment, owner: '' }, [pending])).toBeUndefined();
  });

  it('groups segments that left one node together for the same cause', () => {
    const drained = { cause: GrantCause.DRAINED };
    const all = [
      makeTakeover({ segment: 'gas', beganUnixMs: 209_000n, ...drained }),
      makeTakeover({ segment: 'laser', beganUnixMs: 208_000n, ...drained }),
      makeTakeover({ segment: 'vacuum', beganUnixMs: 100_000n }),
      makeTakeover(),
      makeTakeover({ segment: 'magnet', from: 'n3' }),
    ];
    const moves = movesOf(all).map(({ from, beganMs, takeovers }) => [
      from,
      beganMs,
      ...takeovers.map((takeover) => takeover.segment),
    ]);
    expect(moves).toEqual([
      ['n1', 208_000, 'gas', 'laser'],
      ['n1', 100_000, 'vacuum', 'cryo'],
      ['n3', 100_000, 'magnet'],
    ]);
  });

  it('is shown only if it had a former owner and is among the latest', () => {
    const at = (minute: number) =>
      makeTakeover({ epoch: BigInt(minute), beganUnixMs: BigInt(minute * 60_000) });
    const moves = movesOf([at(9), makeTakeover({ from: '' }), at(7), at(5), at(3)]);
    expect(moves.flatMap(({ takeovers }) => takeovers.map(({ epoch }) => epoch))).toEqual([
      9n,
      7n,
      5n,
    ]);
  });

  it('has a distinct text for every cause', () => {
    const causes = Object.values(GrantCause).filter((each) => typeof each === 'number');
    expect(new Set(causes.map((cause) => describeCause(cause, 'n1'))).size).toBe(causes.length);
    expect(describeCause(GrantCause.SESSION_EXPIRED, 'n1')).toBe('n1 was lost');
    expect(describeCause(99 as GrantCause, '')).toContain('unknown reason');
  });
});

describe('a fencing level', () => {
  it('is described, even if it is unknown', () => {
    expect(describeFencing('F1')).toMatch(/^F1: Lease only/);
    expect(describeFencing('F9')).toMatch(/^F9: unknown fencing level/);
    expect(describeFencing('')).toBe('');
    expect(new Set(['F0', 'F1', 'F2', 'F3', 'F4', 'F5', 'F6'].map(describeFencing)).size).toBe(7);
  });
});

it('groups a node’s takeovers even if another node’s are interleaved', () => {
  const takeoverFrom = (from: string, segment: string) =>
    create(TakeoverStatusSchema, {
      from,
      segment,
      epoch: 7n,
      logIndex: 7n,
      cause: GrantCause.RESTARTED,
      beganUnixMs: 1_000n,
    });
  const moves = movesOf([
    takeoverFrom('lab-c', 'gas'),
    takeoverFrom('lab-a', 'cryo'),
    takeoverFrom('lab-c', 'laser'),
  ]);
  expect(moves.map(({ from, takeovers }) => [from, takeovers.length])).toEqual([
    ['lab-c', 2],
    ['lab-a', 1],
  ]);
});
