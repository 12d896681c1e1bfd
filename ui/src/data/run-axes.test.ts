import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { RunColumnSchema } from '../gen/labkeeper/v1/run_data_pb.js';
import { defaultAxes } from './run-curve';

function axesOf(rows: Record<string, number[]>) {
  const columns = Object.entries(rows).map(([name, values]) =>
    create(RunColumnSchema, {
      name,
      element: 'f64',
      lengths: values.map(() => 1),
      data: new Uint8Array(new Float64Array(values).buffer),
    }),
  );
  const { x, y } = defaultAxes(columns);
  return [x?.name, y?.name];
}

it('plots what follows the swept column', () => {
  expect(axesOf({ bias: [3, 2, 1], current: [5, 5, 5] })).toEqual(['bias', 'current']);
  expect(axesOf({ gate: [0, 0, 0], bias: [1, 2, 3], current: [7, 8, 9] })).toEqual([
    'bias',
    'current',
  ]);
});

it('plots the first changing column of a run without a sweep', () => {
  expect(axesOf({ top: [9, 9, 9], t: [4, 5, 3], power: [1, 2, 3] })).toEqual([undefined, 't']);
});
