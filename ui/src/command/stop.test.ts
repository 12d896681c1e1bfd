import { expect, test } from 'vitest';
import { untilConfirmed } from './stop';

test('a stop succeeds only once the node has confirmed it', async () => {
  const responses = ['moving', 'moving', ''];
  await untilConfirmed(async () => ({ unconfirmed: responses.shift() ?? 'asked again' }));
  expect(responses).toEqual([]);
  await expect(untilConfirmed(async () => ({ unconfirmed: 'moving' }))).rejects.toMatchObject({
    body: { code: 'LAB3032', message: 'moving' },
  });
});
