// Tests the fields that are generated from the schema, the wording of plans, and the steps of a
// change.

import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { Refusal, Unreachable } from '../../api/nodes';
import type { EditRequest } from '../../api/site-edit';
import {
  EditSiteResponseSchema,
  ExploreDeviceResponseSchema,
  GetSiteKeysResponseSchema,
} from '../../gen/labkeeper/v1/site_edit_pb.js';
import { SiteChange } from './change.svelte';
import { describeChange, editsOf, toWire } from './edits';
import { Probe } from './probe.svelte';
import { fieldOf, freeName, parseField, type Schema, textOf, type Value } from './schema';

const versions = async () => [];
const timer = { after: (_: number, run: () => void) => (queueMicrotask(run), () => {}) };
const parse = (schema: Schema, text: string, key = 'key') =>
  parseField(key, fieldOf(schema, undefined), text);

test('a field converts its text to the type of its key', () => {
  expect(['0,5', '−2', ' '].map((text) => parse({ type: 'number' }, text).value)).toEqual([
    0.5,
    -2,
    undefined,
  ]);
  expect(
    ['1,500', 'x', '1.5'].map((text) => parse({ type: 'integer' }, text).problem),
  ).not.toContain(undefined);
  expect(parse({ type: 'string' }, 'true').value).toBe('true');
  expect(
    ['false', '2s'].map(
      (text) => parse({ anyOf: [{ type: 'string' }, { type: 'boolean' }] }, text).value,
    ),
  ).toEqual([false, '2s']);
  expect(['3', 'open'].map((text) => parse({ type: ['number', 'string'] }, text).value)).toEqual([
    3,
    'open',
  ]);
});

test('a number may be followed by its own unit, and by no other', () => {
  const parsed = ['25 °C', '2,5degC', '25 K', '25 m°C'].map((text) =>
    parseField('hi', fieldOf({ type: 'number' }, 1), text, ['°C', 'degC']),
  );
  expect(parsed.map(({ value, problem }) => value ?? problem)).toEqual([
    25,
    2.5,
    ...Array(2).fill('Type the number without a unit.'),
  ]);
});

test('lists, maps and line endings survive their fields', () => {
  const cases: [string, Schema, Value][] = [
    ['start', { type: 'array', items: { type: 'string' } }, ['CONF 1,2', '*CLS']],
    [
      'labels',
      { type: 'object', additionalProperties: { type: 'string' } },
      { 0: 'a = b', 4: 'fault' },
    ],
    ['ends', { type: 'string' }, '\r\n'],
  ];
  for (const [key, schema, value] of cases)
    expect(parseField(key, fieldOf(schema, value), textOf(key, value)).value).toEqual(value);
  expect(
    fieldOf({ type: 'object', additionalProperties: {} }, { Key: { secret: 'pager' } }).kind,
  ).toBe('fixed');
});

test('only changed keys are sent, and names are made valid', () => {
  expect(editsOf(['a'], { x: 1, y: 2, z: [1] }, { x: 3, z: [1] }).map(toWire)).toEqual([
    { path: ['a', 'x'], json: '3' },
    { path: ['a', 'y'], json: '' },
  ]);
  expect([freeName('BL:E.RBV', ['bl_e_rbv']), freeName('°', [])]).toEqual(['bl_e_rbv_2', 'tag']);
});

test('the lines of a plan are worded', () => {
  const worded = (line: string) => Object.values(describeChange(line)).join('|');
  expect(worded('~ devices.oven.tags.t.alarms.hot.limit: 5 -> 6')).toBe(
    'Change|alarm oven / t / hot|limit: 5 → 6',
  );
  expect(worded('~ devices.oven.description: "a -> b: c" -> ""')).toBe(
    'Change|device oven|description: "a -> b: c" -> ""',
  );
  expect(['+ devices.oven.tags.t', '- notify.ops', '~ notify.ops.webhook'].map(worded)).toEqual([
    'Add|tag oven / t|',
    'Remove|route ops|',
    'Change|route ops|webhook',
  ]);
});

test('a save without a response is repeated unchanged, and is never shown as done or as failed', async () => {
  const saves: EditRequest[] = [];
  let failure: Error = new Unreachable([]);
  const keys = async () => create(GetSiteKeysResponseSchema, { version: 7n });
  const edit = async (request: EditRequest) => {
    if (request.dryRun)
      return create(EditSiteResponseSchema, {
        plan: { baseVersion: 7n, changes: ['- notify.ops'] },
      });
    saves.push(request);
    throw failure;
  };
  const change = new SiteChange({ keys, edit, versions }, timer);
  await change.review({ revertTo: 6n });
  await change.apply('ann', '');
  expect([change.phase, saves.length > 1, new Set(saves).size]).toEqual(['reviewing', true, 1]);
  expect(change.error).toContain('It may have been applied.');
  failure = new Refusal(403, { message: 'no' });
  await change.apply('ann', '');
  expect(change.error).toContain('It may have been applied.');
  await change.review({ revertTo: 6n });
  await change.apply('ann', '');
  expect(change.error).toBe('Not saved: no');
});

test('a probe repeats only a harmless query, and its picks are read-only', async () => {
  let count = 0;
  const tags = [{ source: 'SP?', json: '{"ask":"SP?","type":"f64","access":"rw"}', value: '1' }];
  const explore = async () => {
    if (++count === 4) throw new Unreachable([]);
    return create(ExploreDeviceResponseSchema, { tags, repeatable: count > 1 });
  };
  const probe = new Probe({ explore }, timer);
  await probe.start({}, 'SP?');
  expect(count).toBe(1);
  for (const source of probe.sources) probe.toggle(source, []);
  await probe.start({}, 'SP?');
  expect([count, probe.sources[0]?.isFresh, probe.picked]).toEqual([
    4,
    false,
    [['sp', { ask: 'SP?', type: 'f64' }]],
  ]);
});

test('a new probe does not show the notes of the previous one', async () => {
  const probe = new Probe(
    {
      explore: async () => create(ExploreDeviceResponseSchema, { notes: ['illegal data address'] }),
    },
    timer,
  );
  await probe.start({}, 'holding:40');
  expect(probe.response?.notes).toHaveLength(1);
  const started = probe.start({}, 'holding:0');
  expect(probe.response).toBeUndefined();
  await started;
});

test('a taken name is reported instead of the problems that replacing its item would cause', async () => {
  const keys = async (path: readonly string[]) =>
    create(GetSiteKeysResponseSchema, { json: path.at(-1) === 'meter' ? '{}' : '' });
  const problems = [{ isError: true, what: 'there is no tag bench/meter/volts' }];
  const edit = async () =>
    create(EditSiteResponseSchema, { error: { message: 'invalid' }, plan: { problems } });
  const change = new SiteChange({ keys, edit, versions }, timer);
  await change.review({ edits: [{ path: ['devices', 'meter'], value: {}, isNew: true }] });
  expect([change.error, change.problems.length]).toEqual([
    'The name meter is taken. Choose another one.',
    0,
  ]);
  await change.review({ edits: [{ path: ['devices', 'gauge'], value: {}, isNew: true }] });
  expect([change.error, change.problems.length]).toEqual(['', 1]);
});

test('the review of a new device lists its tags', async () => {
  const keys = async () => create(GetSiteKeysResponseSchema);
  const changes = ['+ devices.meter', '+ devices.oven.tags.power'];
  const change = new SiteChange(
    { keys, versions, edit: async () => create(EditSiteResponseSchema, { plan: { changes } }) },
    timer,
  );
  const edits = ['devices.meter', 'devices.meter.tags.volts', 'devices.oven.tags.power'].map(
    (key) => ({
      path: key.split('.'),
      value: {},
    }),
  );
  await change.review({ edits });
  expect(change.lines).toEqual([
    '+ devices.meter',
    '+ devices.meter.tags.volts',
    '+ devices.oven.tags.power',
  ]);
});
