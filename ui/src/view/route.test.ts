import { describe, expect, it } from 'vitest';
import {
  addressOf,
  baseOf,
  applyChange,
  formatUrlTime,
  pathOf,
  type Route,
  routeOf,
  screenOf,
  START,
} from './route';

const BASES = [
  'http://10.1.0.5:7680',
  'https://lab.example/labkeeper',
  'https://lab.example/halls/2/labkeeper',
];
const TAG: Route = {
  ...{
    page: 'tags',
    tab: 'held',
    subject: 'cryo/chiller-1.b/flow,cryo/a/b',
    filter: 'cryo quality:bad & 50 %',
  },
  ...{ window: '1 h', at: '2026-12-17T16:24:07Z', sort: '', past: '', kiosk: '' },
};

describe('a URL', () => {
  it('round-trips a route under any proxy path', () => {
    for (const base of BASES) {
      for (const route of [START, TAG, { ...TAG, page: '' }]) {
        const address = new URL(addressOf(route), `${base}/alarms?of=x`).href;
        expect(routeOf(address)).toEqual(route);
        expect(baseOf(address)).toBe(base);
      }
    }
  });

  it('is readable', () => {
    expect(addressOf({ ...TAG, tab: '', filter: 'cryo', window: '' })).toBe(
      './tags?of=cryo/chiller-1.b/flow,cryo/a/b&filter=cryo&at=2026-12-17T16:24:07Z',
    );
    expect(addressOf(START)).toBe('./');
  });
});

it('shows a screen at screens/NAME under any proxy path, even one that ends in /screens', () => {
  for (const base of [...BASES, 'https://lab.example/screens']) {
    const address = new URL(
      pathOf({ ...START, page: 'screens', screen: 'stand-1.b', kiosk: '1' }, base),
      base,
    ).href;
    expect(address).toBe(`${base}/screens/stand-1.b?kiosk=1`);
    expect(screenOf(address, base)).toBe('stand-1.b');
    expect(screenOf(`${base}/screens?screen=stand-1.b`, base)).toBe('stand-1.b');
    expect([screenOf(`${base}/screens`, base), screenOf(`${base}/tags?screen=a`, base)]).toEqual([
      '',
      '',
    ]);
  }
});

it('keeps the selection only within a page', () => {
  expect(applyChange(TAG, { subject: 'a/b/c' })).toEqual({ ...TAG, subject: 'a/b/c' });
  expect(applyChange(TAG, { page: 'tags', window: '' })).toEqual({ ...TAG, window: '' });
  expect(applyChange(TAG, { page: 'alarms', filter: 'cryo' })).toEqual({
    ...START,
    page: 'alarms',
    filter: 'cryo',
  });
});

it('keeps the replay time across pages', () => {
  const past = formatUrlTime(Date.UTC(2026, 11, 17, 16, 24, 6, 1));
  expect(past).toBe('2026-12-17T16:24:07Z');
  expect(applyChange({ ...TAG, past }, { page: 'alarms' })).toEqual({
    ...START,
    page: 'alarms',
    past,
  });
});
