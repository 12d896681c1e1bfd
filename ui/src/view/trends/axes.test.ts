import { afterEach, describe, expect, it } from 'vitest';
import { heightOf } from '../../data/axis';
import type { Gap } from '../../data/series';
import { zone } from '../../format/zone.svelte';
import { cardOf } from './card';
import { fileNameOf } from './export';
import { type Box, claim, gapLabels } from './gap-labels';
import { Gesture } from './gesture';
import { limited, parseWindow, zoomOf, zoomRoute } from './period';
import {
  fitted,
  formatTraces,
  parseTraces,
  rangeError,
  settingsOfCard,
  type TraceSettings,
} from './settings';
import { timeTicks, valueTicks } from './ticks';
import type { PlottedTrace } from './trace';
import { laneOf, NOT_POSITIVE, type ValueAxis } from './value-axis';

/** Returns a trace in which each value lasts a second. */
function trace(
  subject: string,
  values: readonly number[],
  more: Partial<PlottedTrace> = {},
): PlottedTrace {
  const settings = parseTraces(subject)[0] as TraceSettings;
  const rows = values.map((value, i) => ({
    from: i * 1_000,
    to: (i + 1) * 1_000,
    value,
    min: value,
    max: value,
    isUncertain: false,
  }));
  return {
    ...{
      tag: settings.tag,
      settings,
      kind: '',
      unit: '',
      type: 'f64',
      labels: {},
      display: undefined,
      scale: undefined,
    },
    ...{
      displayName: settings.tag,
      source: '',
      series: { rows, gaps: [] },
      commanded: [],
      error: '',
      ...more,
    },
  };
}
const axisOf = (...args: Parameters<typeof trace>) => laneOf([trace(...args)]).axes[0] as ValueAxis;
const ends = ({ bottom, top }: ValueAxis) => [bottom, top];
const labels = (axis: ValueAxis, pixels: number) =>
  valueTicks(axis, pixels).flatMap(({ text }) => text || []);

/** Returns a generator of numbers from 0 to 1 with a fixed seed. */
function seeded(): () => number {
  let state = 33;
  return () => (state = (state * 48_271) % 2_147_483_647) / 2_147_483_647;
}

afterEach(() => {
  zone.site = '';
});

describe('a logarithmic axis', () => {
  it('reaches from 1e-14 to 1e4', () => {
    const axis = axisOf('p:log', [1e4, 1e-5, Math.fround(1e-14)]);
    expect(ends(axis)).toEqual([1e-14, 1e4]);
    expect(heightOf(1e-5, axis)).toBeCloseTo(0.5);
    expect(labels(axis, 500)).toEqual(
      Array.from({ length: 19 }, (_, i) => `1e${i - 14}`.replace('-', '−')),
    );
    expect(labels(axis, 80)).toEqual(['1e−10', '1e−5', '1e0']);
  });

  // https://github.com/grafana/grafana/issues/89570
  it('resolves values around 1e-14', () => {
    const axis = axisOf('p:log', [1.5e-13, 9.9e-14, 2.5e-14, 8e-15]);
    expect(labels(axis, 120)).toEqual(['1e−15', '1e−14', '1e−13', '1e−12']);
  });

  // https://github.com/home-assistant/frontend/issues/25678
  it('keeps the fixed range of a cryostat, from 1 mK to 300 K', () => {
    const axis = axisOf('t:log:0.001..300', [290, 4, 0.04]);
    // prettier-ignore
    expect([ends(axis), labels(axis, 160)]).toEqual([[0.001, 300], ['0.001', '0.01', '0.1', '1', '10', '100']]);
  });

  // https://github.com/home-assistant/frontend/issues/24229
  it('shows values at or below 0 as a gap', () => {
    const axis = axisOf('w:log', [20, 0, -1, 800]);
    expect(axis.curves[0]?.gaps).toEqual([{ from: 1_000, to: 3_000, why: NOT_POSITIVE }]);
    // prettier-ignore
    expect([axis.curves[0]?.rows.map(({ value }) => value), ends(axis)]).toEqual([[20, 800], [10, 1_000]]);
    // prettier-ignore
    expect([ends(axisOf('w:log', [0])), ends(axisOf('w:log:0..100', [20]))]).toEqual([[1, 10], [10, 100]]);
  });
});

describe('a value axis', () => {
  it('is linear unless it is chosen to be logarithmic', () => {
    expect(axisOf('p', [1e-7, 1_000]).isLog).toBe(false);
    expect(labels(axisOf('t', [4.2001, 4.2009]), 120)).toEqual([
      '4.2000',
      '4.2002',
      '4.2004',
      '4.2006',
      '4.2008',
      '4.2010',
    ]);
    expect(labels(axisOf('p', [0, 4e-14]), 110)).toEqual(['0', '1e−14', '2e−14', '3e−14', '4e−14']);
  });

  it("follows the tag's display, unless the URL says otherwise", () => {
    const display = { min: 1e-9, max: 1_000, log: true };
    expect(axisOf('p', [5], { display })).toMatchObject({ bottom: 1e-9, top: 1_000, isLog: true });
    expect(axisOf('p:linear:..', [4, 6], { display })).toMatchObject({
      bottom: 4,
      top: 6,
      isLog: false,
    });
  });

  it('names the states of a bool and the codes of a labelled tag', () => {
    expect(
      labels(axisOf('v', [1], { type: 'bool', labels: { 0: 'closed', 1: 'open' } }), 80),
    ).toEqual(['closed', 'open']);
    expect(
      labels(axisOf('m', [0, 2], { labels: { 0: 'off', 1: 'standby', 2: 'run', 9: 'fault' } }), 80),
    ).toEqual(['off', 'standby', 'run']);
  });

  it('has a length and distinct labels for any data and range', () => {
    const random = seeded();
    const number = () =>
      random() < 0.1 ? 0 : (random() < 0.2 ? -1 : 1) * 10 ** (80 * random() - 40);
    const end = () => (random() < 0.5 ? '' : number());
    for (let round = 0; round < 1_000; round++) {
      const subject = `a:${random() < 0.5 ? 'log' : 'linear'}:${end()}..${end()}`;
      const values = Array.from({ length: Math.floor(3 * random()) }, number);
      const axis = axisOf(subject, values);
      const texts = labels(axis, 70 + 400 * random());
      const isUsable =
        axis.bottom < axis.top &&
        texts.length > 0 &&
        new Set(texts).size === texts.length &&
        !/NaN|Inf/.test(texts.join());
      expect(isUsable, `${subject} with ${values.join()}: ${texts.join()}`).toBe(true);
    }
  });

  it('refuses a range that it cannot show', () => {
    expect(rangeError({ min: 1e-9 }, true)).toBe('');
    expect(rangeError({ min: 0 }, true)).toContain('above 0');
    expect(rangeError({ min: 2, max: 2 }, false)).toContain('below the maximum');
    expect(rangeError({ max: NaN }, false)).toContain('Enter a number');
  });
});

describe('the time axis', () => {
  const texts = (from: string, to: string, pixels = 500) =>
    timeTicks({ from: Date.parse(from), to: Date.parse(to) }, pixels).map(({ text }) => text);

  it('has ticks at round times of the chosen zone', () => {
    expect(texts('2026-12-17T16:14:07Z', '2026-12-17T16:24:07Z')).toEqual([
      '16:16',
      '16:18',
      '16:20',
      '16:22',
      '16:24',
    ]);
    zone.site = 'Asia/Kolkata';
    expect(texts('2026-12-17T16:00Z', '2026-12-17T20:00Z')).toEqual([
      '22:00',
      '23:00',
      '12-18',
      '01:00',
    ]);
    expect(texts('2026-01-15T00:00Z', '2026-12-15T00:00Z')).toEqual([
      '2026-03',
      '2026-05',
      '2026-07',
      '2026-09',
      '2026-11',
    ]);
  });

  it('repeats and skips an hour when the clocks change', () => {
    zone.site = 'Europe/Berlin';
    expect(texts('2026-10-24T22:30Z', '2026-10-25T02:30Z')).toEqual([
      '01:00 CEST',
      '02:00 CEST',
      '02:00 CET',
      '03:00 CET',
    ]);
    expect(texts('2026-03-28T23:30Z', '2026-03-29T02:30Z', 300)).toEqual([
      '01:00 CET',
      '03:00 CEST',
      '04:00 CEST',
    ]);
    const span = { from: Date.parse('2026-10-23T22:00Z'), to: Date.parse('2026-10-25T23:00Z') };
    expect(timeTicks(span, 200).map(({ position }) => Math.round(position * 49))).toEqual([
      0, 24, 49,
    ]);
  });

  it('has a few ticks for every span', () => {
    for (let length = 1_000; length < 3e11; length *= 1.7) {
      const count = timeTicks({ from: 1.8e12 - length, to: 1.8e12 }, 800).length;
      expect(count >= 3 && count <= 11, `${count} ticks in ${length} ms`).toBe(true);
    }
  });
});

describe('the URL', () => {
  it('round-trips the settings of traces, and ignores anything else', () => {
    const subject = 'a/b/c:lane2:right:log:1e-14..1e21:hidden,d/e/f:linear:-5..';
    expect(formatTraces(parseTraces(subject))).toBe(subject);
    const random = seeded();
    const words = [
      'a/b/c',
      'd',
      ':',
      ':',
      ',',
      'lane',
      '0',
      '3',
      '.',
      '..',
      '-',
      'e9',
      'log',
      'right',
      'Infinity',
      '*',
    ];
    for (let round = 0; round < 1_000; round++) {
      const text = Array.from(
        { length: 12 },
        () => words[Math.floor(random() * words.length)],
      ).join('');
      const canonical = formatTraces(parseTraces(text));
      expect(formatTraces(parseTraces(canonical)), text).toBe(canonical);
    }
  });

  it('holds any window and any zoom', () => {
    expect(['1 h', '90 min', '0 s', 'soon'].map((name) => parseWindow(name).text)).toEqual([
      'hour',
      '90 minutes',
      '10 minutes',
      '10 minutes',
    ]);
    const span = { from: 1_800_000_000_250, to: 1_800_000_002_000 };
    expect(zoomOf(zoomRoute(span))).toEqual(span);
    expect(
      [
        zoomOf({}),
        zoomOf({ from: '2026-12-02', to: '2026-12-01' }),
        zoomOf({ from: 'x', to: 'y' }),
      ].filter(Boolean),
    ).toEqual([]);
    expect(limited({ from: 9_000, to: 12_000 }, 10_000)).toEqual({ from: 7_000, to: 10_000 });
    expect(limited({ from: 5_000, to: 5_002 }, 10_000)).toEqual({ from: 4_501, to: 5_501 });
  });
});

it("a saved card has the plot's lanes and axes, whatever the tag's display is", () => {
  const display = { min: 1, max: 2, log: true };
  const lanes = [
    [trace('x:hidden', [])],
    [trace('a:linear:..', [], { display }), trace('b:right', [], { display })],
  ].map(laneOf);
  const card = cardOf(lanes, 3_600_000);
  expect([card.windowS, formatTraces(card.traces.map(settingsOfCard))]).toEqual([
    3_600,
    'a:lane1:linear:..,b:lane1:right:log:1..2',
  ]);
  expect(formatTraces([settingsOfCard({ tag: 'a', lane: 0, right: false, log: false })])).toBe('a');
});

it('a drag selects or pans, a pinch zooms, and a small move is a click', () => {
  const drag = (isPan: boolean, to: number) => {
    const gesture = new Gesture({ from: 0, to: 100_000 }, 1_000, isPan);
    gesture.press(1, 0.5);
    gesture.move(1, to);
    return gesture;
  };
  expect(
    [drag(false, 0.25), drag(true, 0.25), drag(false, 0.503)].map(({ result }) => result),
  ).toEqual([{ from: 25_000, to: 50_000 }, { from: 25_000, to: 125_000 }, undefined]);
  const pinch = drag(true, 0.5);
  pinch.press(2, 0.75);
  pinch.move(2, 1);
  expect([pinch.release(2), pinch.release(1), pinch.result]).toEqual([
    false,
    true,
    { from: 25_000, to: 75_000 },
  ]);
});

it('the texts of gaps never overprint, and a shared gap has one', () => {
  const place = (gaps: Gap[][]) => {
    const curves = gaps.map((own, i) => ({ trace: trace(`T${i}`, []), gaps: own }));
    // prettier-ignore
    return gapLabels(curves, (time) => time / 1_000, 50, (text) => 6 * text.length, []);
  };
  const gap = (from: number, to: number) => ({
    from: from * 1_000,
    to: to * 1_000,
    why: 'No answer',
  });
  expect(place([[gap(0, 300)], [gap(1, 300)]]).map(({ text }) => text)).toEqual([
    'No answer, 5 min',
  ]);
  const crowded = place([0, 20, 40, 60].map((from) => [gap(from, 300)]));
  expect(crowded.map(({ text }) => text.slice(0, 3))).toEqual(['T0:', 'T1:', 'T2:']);
  const occupied: Box[] = [];
  expect(crowded.every((label) => claim(occupied, label))).toBe(true);
});

it('an exported file is named after its tags and its period', () => {
  zone.site = 'Europe/Berlin';
  const span = { from: Date.parse('2026-12-17T15:24:07Z'), to: Date.parse('2026-12-17T16:24:07Z') };
  expect(fileNameOf(['cryo/cryostat-1/shield'], span)).toBe(
    'cryostat-1.shield_2026-12-17_162407_to_172407_CET',
  );
  expect(fileNameOf(Array<string>(10).fill(`a/${'b'.repeat(64)}/${'c'.repeat(64)}`), span)).toMatch(
    /^.{100,200}$/,
  );
});

it('a suggested trace fits its data, whatever range its tag displays', () => {
  const display = { min: 0, max: 40, log: false };
  expect(ends(axisOf('t', [15, 18], { display }))).toEqual([0, 40]);
  expect(ends(axisOf(formatTraces(fitted([{ tag: 't' }])), [15, 18], { display }))).toEqual([
    15, 18,
  ]);
});
