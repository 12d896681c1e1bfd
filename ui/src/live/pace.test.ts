import { expect, it } from 'vitest';
import { Pace } from './pace';

/**
 * Simulates three seconds with `hz` updates a second, of three messages each, for 1,000 tags that
 * are polled at `readHz`.
 */
function paceOf(hz: number, readHz: number): Pace {
  const pace = new Pace();
  const skipped = Math.max(0, 1_000 * (readHz / hz - 1));
  for (let update = 0; update < 3 * hz; update++) {
    for (let part = 0; part < 3; part++)
      pace.record((1_000 * update) / hz + 20 * part, 333, Math.round(skipped * update));
  }
  return pace;
}

it('reports the update rate on a slow link', () => {
  expect(paceOf(3, 10).slowHz(3_000)).toBeCloseTo(3, 0);
  expect(paceOf(1, 10).slowHz(3_000)).toBeCloseTo(1, 0);
});

it('reports nothing if no samples are skipped, or updates arrive at the requested rate', () => {
  expect(paceOf(10, 10).slowHz(3_000)).toBeUndefined();
  expect(paceOf(1, 1).slowHz(3_000)).toBeUndefined();
  expect(paceOf(10, 50).slowHz(3_000), 'devices that are read every 20 ms').toBeUndefined();
});

it('does not report a slow link after a suspension or a new socket', () => {
  expect(paceOf(3, 10).slowHz(7_000)).toBeUndefined();
  const resumed = new Pace();
  for (let update = 0; update < 10; update++)
    resumed.record(10_000 + 100 * update, 1_000, update < 5 ? 0 : 90_000);
  expect(resumed.slowHz(11_000), 'samples skipped during the suspension').toBeUndefined();
  const pace = paceOf(3, 10);
  pace.record(3_000, 1_000, 0);
  pace.record(3_100, 1_000, 0);
  expect(pace.slowHz(3_100)).toBeUndefined();
});
