import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { LiveFrameSchema, LiveSnapshotSchema } from '../gen/labkeeper/v1/live_pb.js';
import { RowSignal } from './rows.svelte';
import { Tags } from './tags.svelte';

test.each([
  { count: 24, selector: 'hall/rack/*', isShownAtFrame: true },
  { count: 25, selector: 'hall/rack/*', isShownAtFrame: false },
  { count: 25, selector: '**', isShownAtFrame: true },
])(
  '$count values of $selector are shown at a frame or at the next tick',
  async ({ count, selector, isShownAtFrame }) => {
    const tags = new Tags(() => {});
    tags.subscribe([selector]);
    await Promise.resolve();
    const signal = new RowSignal();
    for (let id = 0; id < count; id++) tags.rows.watch(id, id === 0 ? signal : new RowSignal());
    tags.store.loadSnapshot(
      create(LiveSnapshotSchema, { generation: 1, total: 1, tags: [{ tag: 'hall/rack/level' }] }),
    );
    tags.store.applyFrame(create(LiveFrameSchema, { generation: 1, ids: [0], values: [3] }));
    tags.paint();
    expect(signal.tick).toBe(isShownAtFrame ? 1 : 0);
    tags.tick();
    expect(signal.tick).toBe(1);
  },
);
