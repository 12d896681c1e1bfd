import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { Refusal, Unreachable } from '../../api/nodes';
import { type SaveScreenRequest, ScreenSchema } from '../../gen/labkeeper/v1/screen_pb.js';
import { Access, SiteSchema } from '../../gen/labkeeper/v1/site_pb.js';
import type { Screens } from '../../state/screens.svelte';
import { nextPage } from '../kiosk';
import type { PageEntry } from '../pages';
import { cardsOfDevice, freeName, missingIn, newCard, titleOfDevice } from './cards';
import { Draft, storedDraft } from './editor/draft.svelte';
import { selects, unknownTags } from './selectors';

const SITE = create(SiteSchema, {
  devices: {
    'chiller-1': {
      segment: 'cryo',
      tags: {
        flow: { type: 'f32' },
        hours: { type: 'u32' },
        target: { type: 'f32', access: Access.READ_WRITE },
      },
    },
  },
});

describe('a selector', () => {
  it('matches a tag, its device, its segment or a glob, and the alarms below them', () => {
    const matching = [
      'cryo/chiller-1/flow',
      'cryo/chiller-1',
      'chiller-1',
      'cryo',
      '**',
      '**/flow',
      'cryo/*-?/f*w',
      'cryo/**/flow',
    ];
    for (const path of ['cryo/chiller-1/flow', 'cryo/chiller-1/flow/low']) {
      expect(matching.filter((selector) => !selects(selector, path))).toEqual([]);
      expect(
        ['cryo/chiller', 'cryo/*/flo', '*/flow', 'gas/**', 'cryo/chiller-1?'].filter((each) =>
          selects(each, path),
        ),
      ).toEqual([]);
    }
  });

  it('agrees with a regular expression on random names', () => {
    let seed = 33;
    const random = (count: number) => (seed = (seed * 48_271) % 2_147_483_647) % count;
    const word = (letters: string) =>
      Array.from({ length: 1 + random(6) }, () => letters[random(letters.length)]).join('');
    for (let round = 0; round < 2_000; round++) {
      const [pattern, name] = [word('ab*?'), word('ab')];
      const expected = new RegExp(`^${pattern.replaceAll('*', '.*').replaceAll('?', '.')}$`).test(
        name,
      );
      expect(selects(pattern, name), `${pattern} on ${name}`).toBe(expected);
    }
  });

  it('is a fault of its card if it matches no tag', () => {
    const unknown = [
      'gas/chiller-1/flow',
      'cryo/chiller-1/constructor',
      'cryo/chiller-2',
      'gas/**',
    ];
    expect(
      unknownTags(
        newCard('alarms', { tags: ['cryo/chiller-1/flow', 'cryo/*', 'system/**', ...unknown] }),
        SITE,
      ),
    ).toEqual(unknown);
  });
});

it('suggests complete cards for a device, in full rows', () => {
  const cards = cardsOfDevice('chiller-1', SITE);
  expect(cards.map(({ type, width }) => `${type} ${width}`)).toEqual([
    'value 1',
    'value 1',
    'setpoint 1',
    'alarms 1',
    'trend 2',
    'table 2',
  ]);
  expect(cards.flatMap((card) => [missingIn(card), ...unknownTags(card, SITE)]).join('')).toBe('');
});

it('derives a valid and unused name from any title', () => {
  const titles = ['Pump-down 2', ' Kühlung/Ofen ', '真空', '', 'Taken', 'x'.repeat(300)];
  const names = titles.map((title) =>
    freeName(title, (name) => ['taken', 'taken-2'].includes(name)),
  );
  expect(names).toEqual([
    'pump-down-2',
    'kuehlung-ofen',
    'screen',
    'screen',
    'taken-3',
    'x'.repeat(56),
  ]);
});

it('includes the start screen in the rotation of a kiosk', () => {
  const pages = ['overview', 'screens', 'alarms'].map((name) => ({ name }) as PageEntry);
  expect(pages.map((current) => nextPage(pages, current, true))).toEqual([
    'alarms',
    'overview',
    '',
  ]);
  expect(pages.map((current) => nextPage(pages, current, false))).toEqual([
    'alarms',
    'overview',
    'overview',
  ]);
});

describe('a draft', () => {
  /** A page whose saves fail with `failure` while it is set, and whose timers run at once. */
  function fakePage() {
    const values = new Map<string, string>();
    const site = {
      failure: undefined as Error | undefined,
      requests: [] as SaveScreenRequest[],
      ms: 0,
      isFull: false,
    };
    const screens = {
      storage: {
        load: (key: string) => values.get(key),
        save: (key: string, text: string) => void (site.isFull || values.set(key, text)),
      },
      summaryOf: () => undefined,
      async save(request: SaveScreenRequest) {
        site.requests.push(request);
        if (site.failure) throw site.failure;
      },
    } as unknown as Screens;
    const after = (ms: number, run: () => void) => {
      site.ms += ms;
      run();
      return () => {};
    };
    const page = {
      base: '',
      screens,
      timer: { after, siteMs: () => site.ms },
      access: { name: 'ada' },
      operator: { actor: 'ada' },
    };
    const open = () =>
      new Draft(page, 'stand', { screen: create(ScreenSchema, { title: 'Stand' }), revision: 3n });
    return { page, site, open };
  }

  it('undoes typing in one step, and is not stored when everything is undone', () => {
    const { page, open } = fakePage();
    const draft = open();
    for (const title of ['A', 'AB']) draft.change({ title }, 'title');
    draft.add([newCard('alarms')]);
    draft.undo();
    expect(draft.content).toMatchObject({ title: 'AB', slots: [] });
    draft.undo();
    expect([draft.content.title, draft.canUndo, storedDraft(page, 'stand')]).toEqual([
      'Stand',
      false,
      undefined,
    ]);
    draft.redo();
    expect(open().content.title).toBe('AB');
    expect(storedDraft({ ...page, access: { name: 'another' } }, 'stand')).toBeUndefined();
  });

  it('repeats an unconfirmed save with the same id, also after a reload', async () => {
    const { page, site, open } = fakePage();
    const draft = open();
    draft.change({ title: 'Changed' });
    site.failure = new Unreachable([]);
    expect(await draft.save()).toBe(false);
    expect(draft.saver.error?.message).toContain('No node has confirmed');
    site.failure = undefined;
    expect(await open().save()).toBe(true);
    expect(site.requests.length).toBeGreaterThan(2);
    expect(new Set(site.requests.map(({ id }) => id)).size).toBe(1);
    expect(site.requests.at(-1)).toMatchObject({
      name: 'stand',
      expectedRevision: 3n,
      screen: { title: 'Changed' },
    });
    expect(storedDraft(page, 'stand')).toBeUndefined();
  });

  it('uses a new id after a refusal, and after a further change', async () => {
    const { site, open } = fakePage();
    const draft = open();
    for (site.failure of [new Refusal(409, {}), new Unreachable([])]) await draft.save();
    draft.change({ title: 'Changed' });
    await draft.save();
    expect(new Set(site.requests.map(({ id }) => id)).size).toBe(3);
  });

  it('reports that the browser has not stored it', () => {
    const { site, open } = fakePage();
    const draft = open();
    site.isFull = true;
    draft.change({ title: 'Changed' });
    expect(draft.isStored).toBe(false);
  });
});

it.each([
  ['Gas panel; holds the written values', 'Gas panel'],
  ['1.5 K cryostat (room 12)', '1.5 K cryostat'],
  ['The chiller that cools the magnet and both turbo pumps', 'gas-1'],
  ['', 'gas-1'],
])('a screen from a device with the description "%s" has the title "%s"', (description, title) => {
  const site = create(SiteSchema, { devices: { 'gas-1': { description } } });
  expect(titleOfDevice('gas-1', site)).toBe(title);
});
