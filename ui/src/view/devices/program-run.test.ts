import { fromJson, type JsonValue } from '@bufbuild/protobuf';
import { flushSync, mount, tick, unmount } from 'svelte';
import { afterEach, describe, expect, it } from 'vitest';
import { Client } from '../../api/client';
import type { AppState } from '../../state/page.svelte';
import ProgramRun from './ProgramRun.svelte';

const at = (seconds: number) => `${BigInt(Date.UTC(2026, 10, 22, 16, 0, seconds)) * 1_000_000n}`;
const texts = (selector: string) =>
  [...document.querySelectorAll(selector)].map((each) =>
    each.textContent?.trim().replace(/\s+/g, ' '),
  );

let mounted: Record<string, never> | undefined;
afterEach(() => void (mounted && unmount(mounted)));

async function settle(): Promise<void> {
  for (let i = 0; i < 20; i++) await tick();
  flushSync();
}

/** Mounts the panel with a client whose node answers each query with `respond`. */
async function show(respond: (query: URLSearchParams) => JsonValue): Promise<void> {
  const client = new Client({} as never);
  client.call = async (schema, { path }) =>
    fromJson(schema, respond(new URLSearchParams(path.split('?')[1])));
  const page = { client, timer: { after: () => () => {}, siteMs: () => 0 } } as unknown as AppState;
  mounted = mount(ProgramRun, { target: document.body, props: { page, device: 'furnace/anneal' } });
  await settle();
}

describe('the run of a program', () => {
  it('shows the steps, the failure and the traceback as text', async () => {
    const traceback = 'File "anneal.py", line 7, in <lambda>\nKeyError: \'<b>sample</b>\'';
    const steps = [
      {
        kind: 'until',
        name: 'furnace/oven/t',
        state: 'done',
        result: '200.5',
        startedUnixNs: at(0),
        endedUnixNs: at(3),
      },
      {
        number: 1,
        kind: 'sleep',
        name: '8h',
        state: 'running',
        repeats: '2',
        startedUnixNs: at(3),
        deadlineUnixNs: at(30),
      },
    ] as JsonValue[];
    await show(() => ({
      stepCount: 2,
      run: { id: 'a', steps, end: { state: 'failed', message: 'KeyError', traceback } },
    }));
    expect(texts('h2')).toEqual(['Run failed']);
    expect(document.querySelector('ol')?.closest('details')?.open).toBe(false);
    expect(document.querySelector('pre')?.closest('details')).toBeNull();
    expect(texts('li')[0]).toBe('11-22 16:00 until furnace/oven/t done 3.0 s');

    // "Show results" adds the raw result of each step.
    document.querySelector<HTMLInputElement>('input[type=checkbox]')?.click();
    await settle();
    expect(texts('li')).toEqual([
      '11-22 16:00 until furnace/oven/t 200.5 done 3.0 s',
      '11-22 16:00 sleep 8h (3 times) running until 2026-11-22 16:00:30 UTC',
    ]);
    expect([texts('.wrong'), document.querySelector('pre')?.textContent, texts('button')]).toEqual([
      ['KeyError'],
      traceback,
      [],
    ]);
  });

  it('starts at the latest steps, and turns pages', async () => {
    await show((query) => {
      const from = Number(query.get('from') ?? 30);
      const steps = Array.from({ length: Math.min(20, 50 - from) }, (_, n) => ({
        number: from + n,
      }));
      return { stepCount: 50, run: { id: 'a', steps } };
    });
    const shown = [texts('.pages span')[0]];
    for (const label of ['Earlier', 'Earlier', 'Later', 'Latest']) {
      [...document.querySelectorAll('button')]
        .find((button) => button.textContent === label)
        ?.click();
      await settle();
      shown.push(texts('.pages span')[0]);
    }
    expect(shown).toEqual(
      ['31 to 50', '11 to 30', '1 to 20', '21 to 40', '31 to 50'].map(
        (range) => `Steps ${range} of 50`,
      ),
    );
  });

  it('says that no run is recorded', async () => {
    await show(() => ({}));
    expect(texts('p')).toEqual(['No run is recorded. Runs are recorded from feature level 3.']);
  });
});
