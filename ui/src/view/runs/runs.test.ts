import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { ProgramInfoSchema, RunRecordSchema } from '../../gen/labkeeper/v1/run_record_pb.js';
import { SiteSchema } from '../../gen/labkeeper/v1/site_pb.js';
import {
  describeParameters,
  type Field,
  fieldsOf,
  fileNameOf,
  parseField,
  searchParams,
} from './runs';
import { parseProgress } from './progress';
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

describe('the form of a program', () => {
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

it.each([
  ['1h 30min', ''],
  ['1,5h', 'Type it with a point: 1.5h'],
  ['8', 'Type a duration with its unit, such as 90s, 1.5h or 1h 30min.'],
  ['8 mins', 'Type a duration with its unit, such as 90s, 1.5h or 1h 30min.'],
])('answers the duration %j with %j', (text, problem) => {
  const anneal = create(ProgramInfoSchema, {
    parameters: [{ name: 'dwell', type: 'string(250)', isDuration: true }],
  });
  const [field] = fieldsOf(anneal, undefined, site);
  expect(parseField({ ...(field as Field), text }).problem).toBe(problem);
});

it('names a file after the label of its run', () => {
  const named = (label: string) => fileNameOf(create(RunRecordSchema, { id: 3n, label }), 'csv');
  expect(named('../Probe Müller: A7')).toBe('run-3-Probe-Müller-A7.csv');
  expect(named('')).toBe('run-3.csv');
});

it('describes the progress, with the time left unless the run is paused', () => {
  const json = '{"done": 1, "total": 4, "fraction": 0.25, "seconds_left": 6900}';
  expect(parseProgress(json, false)).toEqual({
    fraction: 0.25,
    text: '1 of 4 · about 1 h 55 min left',
  });
  expect(parseProgress(json, true)?.text).toBe('1 of 4');
  expect(parseProgress('{"done": 7}', false)).toEqual({ fraction: undefined, text: '7 done' });
  expect(parseProgress('', false)).toBeUndefined();
});
