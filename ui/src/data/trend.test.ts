import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { HistoryGapSchema, TagHistorySchema } from '../gen/labkeeper/v1/history_pb.js';
import { Quality } from '../gen/labkeeper/v1/value_pb.js';
import { curve } from './trend';

const SPAN = { from: 0, to: 1000 };
const reals = (...numbers: number[]) => new Uint8Array(new Float64Array(numbers).buffer);
const times = (...numbers: number[]) =>
  new Uint8Array(new BigInt64Array(numbers.map(BigInt)).buffer);
const good = (count: number) => new Uint8Array(count).fill(Quality.GOOD);

describe('a curve', () => {
  it('holds a value until the next one, and starts with the value in effect', () => {
    const history = create(TagHistorySchema, {
      timeMs: times(-500, 500),
      value: reals(1, 3),
      quality: good(2),
    });
    const drawn = curve([history], SPAN);
    expect(drawn).toMatchObject({ line: 'M0 100H500L500 0H1000', band: '', lowest: 1, highest: 3 });
  });

  it('ends where a gap begins, and includes the reason', () => {
    const gap = create(HistoryGapSchema, {
      fromUnixMs: 400n,
      toUnixMs: 600n,
      why: 'no node controlled the segment',
    });
    const history = create(TagHistorySchema, {
      timeMs: times(0, 600),
      value: reals(2, 2),
      quality: good(2),
      gaps: [gap],
    });
    const drawn = curve([history], SPAN);
    expect(drawn.line).toBe('M0 50H400M600 50H1000');
    expect(drawn.gaps).toEqual([
      { from: 400, to: 600, left: 0.4, width: 0.2, why: 'no node controlled the segment' },
    ]);
  });

  it('shows an interval’s range, and omits bad values', () => {
    const history = create(TagHistorySchema, {
      intervalMs: 500n,
      timeMs: times(0, 500),
      value: reals(5, NaN),
      min: reals(0, NaN),
      max: reals(10, NaN),
      quality: new Uint8Array([Quality.GOOD, Quality.BAD_TIMEOUT]),
    });
    expect(curve([history], SPAN)).toMatchObject({
      line: 'M0 50H500',
      band: 'M0 0H500V100H0Z',
      lowest: 0,
      highest: 10,
    });
  });

  it('has a separate path for uncertain values', () => {
    const quality = new Uint8Array([Quality.GOOD, Quality.UNCERTAIN_STALE, Quality.BAD_TIMEOUT]);
    const history = create(TagHistorySchema, {
      timeMs: times(0, 400, 800),
      value: reals(1, 1, 1),
      quality,
    });
    expect(curve([history], SPAN)).toMatchObject({ line: 'M0 50H400', uncertain: 'M400 50H800' });
  });

  it('draws the setpoint on the same scale', () => {
    const read = create(TagHistorySchema, { timeMs: times(0), value: reals(2), quality: good(1) });
    const setpoint = create(TagHistorySchema, {
      timeMs: times(-900, 500),
      value: reals(2, 4),
      quality: good(2),
    });
    expect(curve([read], SPAN, [setpoint])).toMatchObject({
      line: 'M0 100H1000',
      commanded: 'M0 100H500L500 0H1000',
      lowest: 2,
      highest: 4,
    });
  });

  it('leaves room for a limit that was not reached', () => {
    const history = create(TagHistorySchema, {
      timeMs: times(0),
      value: reals(2),
      quality: good(1),
    });
    expect(curve([history], SPAN, [], [4])).toMatchObject({
      line: 'M0 100H1000',
      lowest: 2,
      highest: 4,
    });
    expect(curve([], SPAN, [], [4])).toMatchObject({ lowest: NaN, highest: NaN });
  });

  it('is empty without data', () => {
    expect(curve([], SPAN)).toEqual({
      line: '',
      uncertain: '',
      commanded: '',
      band: '',
      gaps: [],
      lowest: NaN,
      highest: NaN,
    });
  });
});
