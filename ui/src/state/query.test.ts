import { expect, it } from 'vitest';
import { RETRY_MS, Query } from './query.svelte';

/**
 * Sets up a query with a sequence of results (an Error is a failure) and timers that the test
 * fires.
 */
function setup(responses: unknown[], everyMs?: number) {
  const pauses: { ms: number; run: () => void }[] = [];
  const fetchData = async () => {
    const response = responses.shift();
    if (response instanceof Error) throw response;
    return response;
  };
  const after = (ms: number, run: () => void) => {
    const pause = { ms, run };
    pauses.push(pause);
    return () => void pauses.splice(pauses.indexOf(pause), 1);
  };
  const query = new Query(fetchData, { after, siteMs: () => 7 }, everyMs);
  const settle = async () => {
    for (let i = 0; i < 5; i++) await Promise.resolve();
    return [query.data, query.error, pauses.map(({ ms }) => ms)];
  };
  return { query, settle, next: () => pauses.shift()?.run() };
}

it('retries until it has a result, and then stops', async () => {
  const { query, settle, next } = setup([new Error('no answer'), 'three']);
  query.start();
  expect(await settle()).toEqual([undefined, 'no answer', [RETRY_MS]]);
  next();
  expect(await settle()).toEqual(['three', '', []]);
  expect(query.fetchedMs).toBe(7);
});

it('keeps the last result while requests fail, and reports the error', async () => {
  const { query, settle, next } = setup(['three', new Error('no answer'), 'four'], 1_000);
  query.start();
  expect(await settle()).toEqual(['three', '', [1_000]]);
  next();
  expect(await settle()).toEqual(['three', 'no answer', [RETRY_MS]]);
  next();
  expect(await settle()).toEqual(['four', '', [1_000]]);
});

it('ignores responses to requests from before a stop or restart', async () => {
  const { query, settle } = setup(['old', 'new'], 1_000);
  query.start();
  const stop = query.start();
  expect(await settle()).toEqual(['new', '', [1_000]]);
  stop();
  expect(await settle()).toEqual(['new', '', []]);
});
