import { expect, it } from 'vitest';
import { switchText } from './switch';

it('names the current state, and offers the other with a verb', () => {
  const pump = { 0: 'stopped', 1: 'running' };
  expect([switchText('on', pump, true), switchText('off', pump, false)]).toEqual([
    'Running',
    'Stop',
  ]);
  expect([switchText('on', {}, false), switchText('off', {}, true)]).toEqual(['Turn on', 'Off']);
  expect(switchText('on', { 1: 'remote' }, false)).toBe('Set to remote');
});
