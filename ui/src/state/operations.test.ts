import { expect, test } from 'vitest';
import { Operations } from './operations.svelte';

test('an accepted operation is not resubmitted, even if its response is empty', async () => {
  const operations = new Operations({
    siteMs: () => 0,
    after: (_, run) => (run(), () => undefined),
  });
  let attempts = 0;
  const send = async () => {
    attempts += 1;
    // Fail on a second attempt instead of looping forever.
    if (attempts > 1) throw new Error('submitted again');
  };
  expect(await operations.run('Restart relay', send, true)).toBe(true);
  expect(attempts).toBe(1);
  expect(operations.all.size).toBe(0);
});
