import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { ProgramInfoSchema, RunRecordSchema } from '../../gen/labkeeper/v1/run_record_pb.js';
import { SiteSchema } from '../../gen/labkeeper/v1/site_pb.js';
import { describeParameters, type Field, fieldsOf, parseField, searchParams } from './runs';
import { describeResume } from './stored-steps';

const site = create(SiteSchema, {
  devices: { bake: { tags: { gas: { labels: { 0: 'argon', 1: 'nitrogen' } } } } },
});
const program = create(ProgramInfoSchema, {
  program: 'bake',
  parameters: [
    {
      name: 'gas',
      type: 'i64',
      choices: ['argon', 'nitrogen'],
      defaultValue: { kind: { case: 'text', value: 'argon' } },
    },
    { name: 'steps', type: 'i64', min: 1, max: 9 },
  ],
});
const run = create(RunRecordSchema, {
  program: 'bake',
  parameters: [{ name: 'gas', value: { kind: { case: 'integer', value: 1n } } }],
});

describe('the form of a procedure', () => {
  it('starts with the defaults, or with the values of a run', () => {
    expect(fieldsOf(program, undefined, site).map(({ text }) => text)).toEqual(['argon', '']);
    expect(fieldsOf(program, run, site).map(({ text }) => text)).toEqual(['nitrogen', '']);
    expect(describeParameters(run, site)).toEqual([['Gas', 'nitrogen']]);
  });

  it.each([
    ['', 'Type a value.'],
    ['2,5', 'Type a whole number.'],
    ['10', 'Type 1 to 9.'],
    ['9', ''],
  ])('answers %j with %j', (text, problem) => {
    expect(parseField({ ...(fieldsOf(program, undefined, site)[1] as Field), text }).problem).toBe(
      problem,
    );
  });
});

it('separates the conditions of a search from its words', () => {
  expect(searchParams(' wafer top >= 300 <b> gas=argon')).toEqual([
    ['text', 'wafer <b>'],
    ['conditions', 'top>=300'],
    ['conditions', 'gas=argon'],
  ]);
});

it('names the node on which a run has continued', () => {
  expect(describeResume({ name: 'resumed', replay: '{"node":"lab-a"}' })).toBe(
    'Continued on lab-a',
  );
  expect(describeResume({ name: 'resumed to stop', replay: '{}' })).toBe(
    'Continued after a restart or a takeover, to clean up',
  );
});
