import { expect, test } from 'vitest';
import { describeError } from '../../api/client';
import { grantsCheck } from './grants';

const site = (...grants: string[]) => ({
  current: async () => grants,
  authors: async () => ['bob'],
});

test('grants that another user has changed are shown once before they are replaced', async () => {
  const check = grantsCheck(['operator', 'engineer']);
  const attempt = (source: ReturnType<typeof site>) =>
    check(['admin'], source).then(
      () => 'passes',
      (error: unknown) => describeError(error).message,
    );

  expect(await attempt(site('engineer', 'operator'))).toBe('passes');
  expect(await attempt(site('viewer'))).toBe('Not saved: bob has set the grants to viewer.');
  expect(await attempt(site('viewer'))).toBe('passes');
  expect(await attempt(site('admin')), 'a repetition of this request').toBe('passes');
});
