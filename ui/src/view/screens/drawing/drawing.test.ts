import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { DrawingItemSchema } from '../../../gen/labkeeper/v1/screen_pb.js';
import type { FormattedReading } from '../../tags/reading';
import { FINE, freePosition, GRID, moved, nextCorner, resized, sizeOf } from './geometry';
import { dataUrlOf, IMAGE_BYTES_MAX, readImage } from './image';
import { fillPercent, specOf, stateText, symbolFor } from './symbols';

const item = (fields: MessageInitShape<typeof DrawingItemSchema>) =>
  create(DrawingItemSchema, fields);
const good: FormattedReading = {
  value: 'on',
  unit: '',
  trust: 'good',
  glyph: '',
  quality: 'Good',
  age: '',
  hint: '',
};

test('a moved symbol snaps to the grid and stays inside the drawing', () => {
  const valve = item({ symbol: 'valve', x: 40, y: 55 });
  expect(moved(valve, { x: 3.2, y: 80 }, GRID)).toMatchObject({ x: 44, y: 100 });
  expect(moved(valve, { x: 3.2, y: -80 }, FINE)).toMatchObject({ x: 43.25, y: 0 });
});

test('a pipe keeps its shape at an edge', () => {
  const pipe = item({ symbol: 'pipe', points: [10, 90].map((x) => ({ x, y: 20 })) });
  expect(moved(pipe, { x: 50, y: 5.2 }, GRID).points).toMatchObject(
    [20, 100].map((x) => ({ x, y: 26 })),
  );
});

test('a corner aligns with the previous one only while snapping', () => {
  expect(nextCorner({ x: 80, y: 50 }, { x: 80, y: 52 }, GRID)).toEqual({ x: 80, y: 50 });
  expect(nextCorner({ x: 10, y: 20 }, { x: 51, y: 23 }, GRID)).toEqual({ x: 52, y: 20 });
  expect(nextCorner({ x: 10, y: 20 }, { x: 50, y: 60 }, GRID)).toEqual({ x: 50, y: 60 });
  expect(nextCorner({ x: 10, y: 20 }, { x: 51, y: 23 }, FINE)).toEqual({ x: 51, y: 23 });
});

test('a symbol has the same default size in every card, and cannot shrink to nothing', () => {
  const valve = item({ symbol: 'valve' });
  expect(sizeOf(valve, 2).width).toBe(2 * sizeOf(valve, 4).width);
  expect(resized(valve, 2, { x: -50, y: 9 }, GRID)).toMatchObject({ width: GRID, height: 0 });
  expect(resized(item({ symbol: 'vessel' }), 2, { x: 5, y: 5 }, GRID)).toMatchObject({
    width: 30,
    height: 50,
  });
});

test('a new symbol does not cover the previous one', () => {
  const first = freePosition([]);
  expect(freePosition([item({ symbol: 'valve', ...first })])).not.toEqual(first);
});

test('the state is a word, and an unreliable state names its quality', () => {
  expect(stateText('valve', good, 'on', true)).toBe('open');
  expect(stateText('valve', { ...good, value: 'venting' }, 'on', false)).toBe('venting');
  expect(stateText('valve', { ...good, trust: 'stale', quality: 'Stale' }, 'off', true)).toBe(
    'closed\n(Stale)',
  );
  expect(stateText('valve', { ...good, trust: 'bad', quality: 'No answer' }, 'unknown', true)).toBe(
    'No answer',
  );
});

test('the symbol follows from the tag, and an unknown symbol is a value', () => {
  expect(symbolFor('vacuum/pumps/gate_valve', 'bool')).toBe('valve');
  expect(symbolFor('vacuum/pumps/door', 'bool')).toBe('lamp');
  expect(symbolFor('cryo/chiller/pump_pressure', 'f32')).toBe('value');
  expect(specOf('constructor')).toBe(specOf('value'));
});

test('a level is limited to its range, and is empty without a value', () => {
  expect([15, 40, 0, NaN].map((value) => fillPercent(value, 10, 30))).toEqual([25, 100, 0, 0]);
});

test('an upload always gets an image type, and one that is too large is refused', async () => {
  expect(dataUrlOf(new TextEncoder().encode('<html>'))).toMatch(/^data:image\/svg\+xml;base64,/);
  expect(dataUrlOf(Uint8Array.of(0x89, 0x50))).toMatch(/^data:image\/png;/);
  await expect(
    readImage(new File([new Uint8Array(IMAGE_BYTES_MAX + 1)], 'big.png')),
  ).rejects.toThrow('big.png has 513 KiB');
});
