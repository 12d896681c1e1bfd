// Tests which keys a form shows, and the notations that its fields accept.

import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import {
  ExploreDeviceResponseSchema,
  SuggestedTagSchema,
} from '../../gen/labkeeper/v1/site_edit_pb.js';
import { groupsOf, withValue } from './keys';
import { formatReading, Probe } from './probe.svelte';
import { numberInManuals, parseRanges, parseRegister } from './registers';
import { fieldOf, parseField, type Schema, textOf } from './schema';
import { appliesToTag, splitWriteKeys, valueField } from './tag-keys';

const parse = (schema: Schema, text: string, key = 'key') =>
  parseField(key, fieldOf(schema, undefined), text);

test('a register is read as manuals print it, and an ambiguous number is refused', () => {
  const typed = ['30001', '40011', '400011', '4x0011', '00001', '40013.3', 'Input:0x10'];
  expect(typed.map((text) => parseRegister(text).value)).toEqual([
    ...['input:0', 'holding:10', 'holding:10', 'holding:10'],
    ...['coil:0', 'holding:12.3', 'input:16'],
  ]);
  expect(parseRegister('40011').note).toBe('40011 is holding:10, counted from 0.');
  expect(numberInManuals('holding:10')).toBe('40011');

  for (const text of ['17', '4001', '40000', '20001', '0x0011', '40.001', '465537', 'input:65536'])
    expect(parseRegister(text).problem, text).toContain('is not a register');
});

test('a probe takes several ranges, and reads each', async () => {
  const { queries } = parseRanges('30001, 40011 - 40014 input:0-2; coil:0..7');
  expect(queries).toEqual(['input:0', 'holding:10..13', 'input:0..2', 'coil:0..7']);
  for (const text of ['40011-30012', '40011-14', 'input:5-2', 'input:0-24', 'input:1-2-3'])
    expect(parseRanges(text).problem, text).toContain(text);

  const explore = async (_: string, source: string) =>
    create(ExploreDeviceResponseSchema, { tags: [{ source, json: `{"register":"${source}"}` }] });
  const probe = new Probe({ explore }, { after: () => () => {} });
  await probe.start({}, 'input:0', 'holding:10');
  expect(probe.sources.map(({ name }) => name)).toEqual(['input:0', 'holding:10']);
});

test('a probe shows numbers with minus signs, and a text as it is', () => {
  const shown = (value: string, type = 'f32') =>
    formatReading(create(SuggestedTagSchema, { value, json: JSON.stringify({ type }) }));

  expect([shown('-3'), shown('-21.5'), shown('-2e-9')]).toEqual(['−3', '−21.5', '−2.000e−9']);
  expect(shown('-3', 'string(8)')).toBe('-3');
});

test('choosing the encoding of a register picks it, and a second choice keeps its name', async () => {
  const encodings = ['u16', 'f32'].map((type) => JSON.stringify({ register: 'input:0', type }));
  const tags = encodings.map((json) => ({ source: 'input:0', json }));
  const explore = async () => create(ExploreDeviceResponseSchema, { tags });
  const probe = new Probe({ explore }, { after: () => () => {} });
  await probe.start({}, 'input:0');
  expect(probe.picked).toEqual([]);

  for (const json of encodings) probe.choose(probe.sources[0]!, json, []);

  expect(probe.picked).toEqual([['input_0', { register: 'input:0', type: 'f32' }]]);
});

test('the lines of a map keep their types, and take the words that pages show', () => {
  const labels: Schema = { type: 'object', additionalProperties: { type: 'string' } };
  expect(parse(labels, 'off = "closed"\non = open', 'labels').value).toEqual({
    false: 'closed',
    true: 'open',
  });
  expect(parse(labels, '0 = a\n0 = b').problem).toBeDefined();

  const any: Schema = { type: ['number', 'boolean', 'string'] };
  const settings = { serial: '4711', channel: 2, mode: 'on', word: 'true', fast: true, none: '' };
  const text = textOf('settings', settings);
  expect(parse({ type: 'object', additionalProperties: any }, text).value).toEqual(settings);
  expect(parse({ type: 'array', items: any }, '0x7FFF\nOFF').value).toEqual([32767, 'OFF']);
});

test('a time needs its unit, and may have a decimal comma', () => {
  const duration = { type: 'string', format: 'labkeeper-duration', pattern: '^[0-9.]+[a-z]+$' };
  const poll = { anyOf: [duration, { type: 'boolean', const: false }] };
  const values = ['1,5s', 'off', '5', 'on', '1,500s'].map((text) => parse(poll, text).value);
  expect(values).toEqual(['1.5s', false, undefined, undefined, undefined]);
});

test('a tag shows the keys of its type, and the keys for writing only while it is writable', () => {
  const keys = ['unit', 'trim', 'word_order', 'labels', 'limits.min', 'safe'];
  const shown = (type: string, access = 'r') =>
    keys.filter((key) => appliesToTag('modbus-tcp', { type, access }, key)).join(' ');
  expect([shown('f32'), shown('u16', 'rw'), shown('bool', 'w'), shown('string(8)')]).toEqual([
    'unit word_order',
    'unit labels limits.min safe',
    'labels safe',
    'trim',
  ]);

  const tag = { access: 'rw', safe: 0, unit: 'V', require: { json: '/id' } };
  expect(Object.keys(splitWriteKeys('mqtt', tag).kept)).toEqual(['unit', 'require']);
  expect(Object.keys(splitWriteKeys('scpi', tag).kept)).toEqual(['unit']);
  expect(valueField('bool', { 0: 'closed', 1: 'open' }, '').options).toEqual([
    [false, 'closed'],
    [true, 'open'],
  ]);
});

test('an edit keeps the other keys, and a key that the layout omits still has a field', () => {
  const tag = { unit: 'V', verify: { readback: 'a', timeout: '5s' }, valid: { min: 1 } };
  expect(withValue(withValue(tag, 'verify.readback', 'b'), 'valid.min', undefined)).toEqual({
    unit: 'V',
    verify: { readback: 'b', timeout: '5s' },
  });

  const schema = { properties: { unit: { type: 'string' }, warm_up: { type: 'string' } } };
  expect(groupsOf(schema, { main: ['unit'], groups: {}, elsewhere: [] })).toMatchObject([
    { title: 'Other', keys: [{ name: 'warm_up' }] },
  ]);
});
