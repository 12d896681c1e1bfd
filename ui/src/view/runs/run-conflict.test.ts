import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { RunRecordSchema } from '../../gen/labkeeper/v1/run_record_pb.js';
import { runDifferences } from './run-conflict';

const run = (label: string, position: number, values: Record<string, number>) =>
  create(RunRecordSchema, {
    label,
    position,
    parameters: Object.entries(values).map(([name, value]) => ({
      name,
      unit: 'V',
      value: { kind: { case: 'number' as const, value } },
    })),
  });

test('the edits of a queued run are listed with both values, but a move is not', () => {
  const seen = run('A8', 1, { top: 50, base: 1 });
  expect(runDifferences(seen, run('A8', 2, { top: 50, base: 1 }), undefined)).toEqual([]);
  expect(runDifferences(seen, run('A9', 1, { bias: 2, top: 30, base: 1 }), undefined)).toEqual([
    { name: '', text: 'Label: A8 → A9' },
    { name: 'bias', text: 'bias: default → 2 V' },
    { name: 'top', text: 'top: 50 V → 30 V' },
  ]);
});
