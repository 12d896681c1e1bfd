import { create, fromBinary, type MessageInitShape, toBinary } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import {
  LiveChangesSchema,
  type LiveFrame,
  LiveFrameSchema,
  LiveSnapshotSchema,
} from '../gen/labkeeper/v1/live_pb.js';
import { Quality } from '../gen/labkeeper/v1/value_pb.js';
import { TagStore } from './store';

type SampleInit = { value?: number | string; ms?: number; quality?: Quality };

/** Builds a snapshot, encoded and decoded as if a node had sent it. */
function snapshot(generation: number, tags: Record<string, SampleInit | undefined>, name = '') {
  const message = create(LiveSnapshotSchema, {
    term: 1n,
    generation,
    name,
    tags: Object.entries(tags).map(([tag, given]) => ({
      tag,
      ...(given && {
        sample: {
          timeUnixNs: BigInt(given.ms ?? 1_000) * 1_000_000n,
          quality: given.quality ?? Quality.GOOD,
          ...(given.value !== undefined && {
            value: {
              kind:
                typeof given.value === 'string'
                  ? { case: 'text' as const, value: given.value }
                  : { case: 'number' as const, value: given.value },
            },
          }),
        },
      }),
    })),
  });
  return fromBinary(LiveSnapshotSchema, toBinary(LiveSnapshotSchema, message));
}

function frame(generation: number, columns: MessageInitShape<typeof LiveFrameSchema>): LiveFrame {
  const message = create(LiveFrameSchema, { ...columns, generation, baseUnixMs: 10_000n });
  return fromBinary(LiveFrameSchema, toBinary(LiveFrameSchema, message));
}

const good = [Quality.GOOD];

describe('snapshots', () => {
  it('assign ids by position', () => {
    const store = new TagStore();
    expect(
      store.loadSnapshot(snapshot(1, { 'a/b/c': { value: 4.5 }, 'a/b/d': { value: 'idle' } })),
    ).toBe(true);
    expect([store.values[0], store.times[0], store.qualities[0]]).toEqual([
      4.5,
      1_000,
      Quality.GOOD,
    ]);
    expect(store.texts.get(1)).toBe('idle');
    expect(store.values[1]).toBeNaN();
    expect([store.idOf('a/b/d'), store.idOf('x')]).toEqual([1, undefined]);
  });

  it('report whether the rows changed', () => {
    const store = new TagStore();
    store.loadSnapshot(snapshot(1, { a: { value: 1 }, b: { value: 2 } }));
    expect(store.loadSnapshot(snapshot(2, { a: { value: 3 }, b: { value: 4 } }))).toBe(false);
    expect(store.loadSnapshot(snapshot(3, { b: { value: 4 }, a: { value: 3 } }))).toBe(true);
    expect(store.idOf('a')).toBe(1);
  });

  it('never blank a known value, which keeps its age and follows its tag to a new id', () => {
    const store = new TagStore();
    store.loadSnapshot(snapshot(1, { a: { value: 7, ms: 5_000 }, t: { value: 'run', ms: 5_000 } }));
    store.loadSnapshot(
      snapshot(1, {
        t: undefined,
        new: undefined,
        a: { quality: Quality.BAD_NOT_YET_READ, ms: 9_000 },
      }),
    );
    expect([store.values[2], store.times[2], store.qualities[2]]).toEqual([7, 5_000, Quality.GOOD]);
    expect(store.texts.get(0)).toBe('run');
    expect([store.values[1], store.times[1]]).toEqual([NaN, 0]);
  });

  it('replace a good quality with a specific bad one', () => {
    const store = new TagStore();
    store.loadSnapshot(snapshot(1, { a: { value: 7 } }));
    store.loadSnapshot(snapshot(2, { a: { value: 7, quality: Quality.BAD_TIMEOUT, ms: 9_000 } }));
    expect([store.qualities[0], store.times[0]]).toEqual([Quality.BAD_TIMEOUT, 9_000]);
  });
});

describe('snapshots in parts', () => {
  const part = (
    generation: number,
    first: number,
    total: number,
    tags: Record<string, SampleInit>,
  ) => ({
    ...snapshot(generation, tags),
    first,
    total,
  });

  it('are applied when the last part arrives', () => {
    const store = new TagStore();
    store.loadSnapshot(snapshot(1, { a: { value: 1 } }));
    expect(store.loadSnapshot(part(2, 0, 3, { a: { value: 2 }, b: { value: 3 } }))).toBeUndefined();
    expect(store.readings).toHaveLength(1);
    expect(store.applyFrame(frame(1, { ids: [0], values: [7], dtMs: [0], qualities: good }))).toBe(
      true,
    );
    expect(store.loadSnapshot(part(2, 2, 3, { c: { value: 4 } }))).toBe(true);
    expect([...store.values]).toEqual([2, 3, 4]);
    expect(store.idOf('c')).toBe(2);
  });

  it('show the first part at once if the store is empty', () => {
    const store = new TagStore();
    expect(store.loadSnapshot(part(2, 0, 3, { a: { value: 2 } }))).toBeUndefined();
    expect([...store.values]).toEqual([2]);
    expect(store.applyFrame(frame(2, { ids: [0], values: [7], dtMs: [0], qualities: good }))).toBe(
      false,
    );
    store.loadSnapshot(part(2, 1, 3, { b: { value: 3 } }));
    expect(store.readings).toHaveLength(1);
    expect(store.loadSnapshot(part(2, 2, 3, { c: { value: 4 } }))).toBe(true);
    expect([...store.values]).toEqual([2, 3, 4]);
  });

  it('restart with a new leader', () => {
    const store = new TagStore();
    store.loadSnapshot(part(1, 0, 3, { a: { value: 1 }, b: { value: 2 } }));
    store.awaitSnapshot();
    expect(store.loadSnapshot(part(1, 2, 3, { c: { value: 3 } }))).toBeUndefined();
    expect(store.loadSnapshot(part(1, 0, 1, { d: { value: 4 } }))).toBe(true);
    expect(store.readings.map((reading) => reading.tag)).toEqual(['d']);
  });

  it('can be changed without a new snapshot', () => {
    const store = new TagStore();
    store.loadSnapshot(snapshot(4, { a: { value: 1 }, b: { value: 2 } }));
    const changes = (generation: number) =>
      create(LiveChangesSchema, {
        term: 1n,
        generation,
        ids: [1, 9],
        tags: [{ tag: 'b', owner: 'lab-c' }, { tag: 'x' }],
      });
    expect(store.applyChanges(changes(3))).toBe(false);
    expect(store.applyChanges(changes(4))).toBe(true);
    expect(store.readings.map((reading) => reading.owner)).toEqual(['', 'lab-c']);
    expect([...store.values]).toEqual([1, 2]);
  });
});

describe('frames', () => {
  it('update the columns at their ids', () => {
    const store = new TagStore();
    store.loadSnapshot(snapshot(4, { a: { value: 1 }, b: { value: 2 }, c: { value: 'x' } }));
    const qualities = [Quality.GOOD, Quality.BAD_TIMEOUT];
    expect(
      store.applyFrame(
        frame(4, {
          ids: [1, 2],
          values: [9.25, NaN],
          dtMs: [-40, 3],
          qualities,
          texts: { 2: 'y' },
          skipped: 5n,
        }),
      ),
    ).toBe(true);
    expect([...store.values]).toEqual([1, 9.25, NaN]);
    expect([...store.times]).toEqual([1_000, 9_960, 10_003]);
    expect(store.qualities[2]).toBe(Quality.BAD_TIMEOUT);
    expect(store.texts.get(2)).toBe('y');
  });

  it('of another generation, or before a new leader’s snapshot, are ignored', () => {
    const store = new TagStore();
    store.loadSnapshot(snapshot(4, { a: { value: 1 } }));
    expect(store.applyFrame(frame(3, { ids: [0], values: [9], dtMs: [0], qualities: good }))).toBe(
      false,
    );
    store.awaitSnapshot();
    expect(store.applyFrame(frame(4, { ids: [0], values: [9], dtMs: [0], qualities: good }))).toBe(
      false,
    );
    expect(store.values[0]).toBe(1);
  });

  it('ignore ids beyond the snapshot', () => {
    const store = new TagStore();
    store.loadSnapshot(snapshot(1, { a: { value: 1 } }));
    store.applyFrame(
      frame(1, {
        ids: [7, 0],
        values: [9, 3],
        dtMs: [0, 0],
        qualities: [Quality.GOOD, Quality.GOOD],
      }),
    );
    expect([...store.values]).toEqual([3]);
    expect(store.takeDirty()).toEqual([0]);
  });

  it('mark each tag dirty once, however many arrive between paints', () => {
    const store = new TagStore();
    store.loadSnapshot(snapshot(1, { a: { value: 1 }, b: { value: 1 } }));
    for (let i = 0; i < 100; i++)
      store.applyFrame(frame(1, { ids: [0, 1], values: [i, i], dtMs: [i, i], qualities: [1, 1] }));
    expect(store.takeDirty()).toEqual([0, 1]);
    expect(store.takeDirty()).toEqual([]);
    expect(store.values[1]).toBe(99);
  });
});

describe('fast tags', () => {
  const update = (generation: number, id: number, value: number) =>
    frame(generation, { ids: [id], values: [value], dtMs: [0], qualities: good });

  it('are updated by their own frames, independently of the other tags', () => {
    const store = new TagStore();
    store.loadSnapshot(snapshot(1, { a: { value: 1 }, b: { value: 2 }, c: { value: 3 } }));
    expect(store.isFastest(1)).toBe(true);
    expect(
      store.loadSnapshot(snapshot(2, { c: { value: 4 }, gone: { value: 9 } }, 'closer')),
    ).toBeUndefined();
    expect([[...store.values], store.takeDirty(), store.isFastest(1), store.isFastest(2)]).toEqual([
      [1, 2, 4],
      [2],
      false,
      true,
    ]);
    store.applyFrame(update(2, 0, 5));
    store.applyFrame(update(2, 1, 99));
    // This slow frame is older, but arrives later.
    store.applyFrame(update(1, 2, 4.5));
    store.applyFrame(update(1, 1, 6));
    expect([...store.values]).toEqual([1, 6, 5]);
    store.clearFast();
    store.applyFrame(update(1, 2, 7));
    expect([...store.values]).toEqual([1, 6, 7]);
  });

  it('keep their newer values when a full snapshot completes', () => {
    const store = new TagStore();
    store.loadSnapshot(snapshot(1, { a: { value: 1 }, b: { value: 2 } }));
    store.awaitSnapshot();
    store.loadSnapshot(snapshot(1, { b: { value: 3 } }, 'closer'));
    store.applyFrame(update(1, 0, 5));
    store.loadSnapshot(snapshot(2, { a: { value: 4 }, b: { value: 3 } }));
    expect([...store.values]).toEqual([4, 5]);
  });

  it('are reindexed when tags are added or removed', () => {
    const store = new TagStore();
    store.loadSnapshot(snapshot(1, { a: { value: 1 }, b: { value: 2 } }));
    store.loadSnapshot(snapshot(2, { b: { value: 3 } }, 'closer'));
    store.loadSnapshot(snapshot(3, { b: { value: 3 }, c: { value: 4 } }));
    store.applyFrame(update(2, 0, 5));
    expect([...store.values]).toEqual([5, 4]);
  });
});
