import { create } from '@bufbuild/protobuf';
import { flushSync, mount, unmount } from 'svelte';
import { expect, test } from 'vitest';
import type { TagFormat } from '../../../format/number';
import { type DrawingItem, DrawingItemSchema } from '../../../gen/labkeeper/v1/screen_pb.js';
import type { AppState } from '../../../state/page.svelte';
import { stateOf } from './state';
import StateFields from './StateFields.svelte';

type Fields = Partial<DrawingItem>;

const valve = (fields: Fields) => ({
  ...create(DrawingItemSchema),
  symbol: 'valve',
  tag: 'a/b/c',
  states: {},
  ...fields,
});
const drawn = (fields: Fields, tag: TagFormat, values: (number | string)[] = [0, 1]) =>
  values.map((value) => stateOf(valve(fields), value, tag)).join(' ');
const bool = (whenFalse: string, whenTrue: string) => ({
  type: 'bool',
  labels: { 0: whenFalse, 1: whenTrue },
});

test('a closed valve is not drawn open', () => {
  expect(drawn({}, { type: 'bool' })).toBe('off on');
  expect(drawn({}, bool('open', 'Closed'))).toBe('on off');
  expect(drawn({}, bool('venting', 'shut'))).toBe('on off');
  expect(drawn({}, bool('auf', 'zu'))).toBe('unknown unknown');
  for (const contact of [{ type: 'bool' }, { type: 'u16' }, bool('Off', 'On')])
    expect(drawn({ tag: 'a/b/gate_closed' }, contact)).toBe('on off');
  for (const tag of ['a/b/normally_closed', 'a/b/shut'])
    expect(drawn({ tag }, { type: 'bool' })).toBe('off on');
  expect(
    drawn({}, { labels: { 0: 'moving', 1: 'closed', 2: 'open', 3: 'fault' } }, [0, 1, 2, 3, 4]),
  ).toBe('moving off on fault unknown');
  expect(drawn({}, {}, ['CLOSED ', 'OPEN', 'not open', -0.1, NaN])).toBe(
    'off on unknown off unknown',
  );
});

test('each symbol has its own words', () => {
  expect(drawn({ symbol: 'pump' }, bool('running', 'stopped'))).toBe('on off');
  expect(drawn({ symbol: 'lamp' }, bool('open', 'closed'))).toBe('off on');
  expect(drawn({ symbol: 'heater' }, { labels: { 0: 'off', 1: 'low' } })).toBe('off on');
});

test('states and a threshold override the labels', () => {
  expect(drawn({ states: { true: 'closed', false: 'open' } }, bool('off', 'on'))).toBe('on off');
  expect(drawn({ states: { zu: 'closed' } }, bool('Auf', 'Zu'))).toBe('unknown off');
  expect(drawn({ states: { 1: 'closed', 2: 'open' } }, {}, [1, 2, 3, 'constructor'])).toBe(
    'off on unknown unknown',
  );
  expect(drawn({ onAbove: 0.5 }, {}, [0.3, 0.5, 40])).toBe('off off on');
});

test('the editor saves a threshold with a decimal comma, and refuses an ambiguous one', async () => {
  const saved: DrawingItem[] = [];
  const page = { config: { tagOf: () => undefined } } as unknown as AppState;
  const editor = mount(StateFields, {
    target: document.body,
    props: { page, item: valve({}), onchange: (item) => saved.push(item) },
  });
  flushSync();
  const input = document.querySelector('[aria-invalid]') as HTMLInputElement;
  for (const text of ['0,5', '1,500']) {
    input.value = text;
    input.dispatchEvent(new Event('change', { bubbles: true }));
    flushSync();
  }
  expect(saved.map(({ onAbove }) => onAbove)).toEqual([0.5]);
  expect(document.querySelector('[role=alert]')?.textContent).toBe('Type 1500 or 1.500.');
  await unmount(editor);
});
