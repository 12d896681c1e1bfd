import { create, fromBinary, fromJson, type MessageInitShape, toBinary } from '@bufbuild/protobuf';
import { flushSync, mount, tick, unmount } from 'svelte';
import { afterEach, describe, expect, it } from 'vitest';
import { GrantCause, NodeRole } from '../gen/labkeeper/v1/cluster_pb.js';
import {
  CommandKind,
  CommandSchema,
  CommandState,
  RampState,
  SetSetpointRequestSchema,
} from '../gen/labkeeper/v1/command_pb.js';
import { LiveRequestSchema, LiveResponseSchema } from '../gen/labkeeper/v1/live_pb.js';
import { Access } from '../gen/labkeeper/v1/site_pb.js';
import { TagReadingSchema } from '../gen/labkeeper/v1/tag_pb.js';
import { Quality } from '../gen/labkeeper/v1/value_pb.js';
import App from './App.svelte';
import type { Browser } from '../browser';
import { AppState } from '../state/page.svelte';

const N1 = 'http://n1:1';
const N2 = 'http://n2:1';
const AT = Date.UTC(2026, 10, 22, 16, 24, 5);
const SETPOINT = 'cryo/chiller-1/temperature_setpoint';

type ResponseKind = NonNullable<
  Exclude<MessageInitShape<typeof LiveResponseSchema>, { $typeName: string }>['kind']
>;
type FakeResponse = [status: number, body: unknown] | undefined;

/**
 * A browser whose time, animation frames, sockets and HTTP responses are controlled by the test. It
 * never waits for real time.
 */
class FakeBrowser implements Browser {
  private location = `${N1}/tags`;
  readonly savedPeers = [];
  readonly sockets = new Map<string, ReturnType<Browser['connect']>>();
  readonly subscribed: (string[] | undefined)[] = [];
  fast: string[] | undefined;
  readonly posted: { url: string; body: unknown }[] = [];
  respond: (url: string) => FakeResponse = () => undefined;
  private clock = 0;
  private frames: (() => void)[] = [];
  private tickers: (() => void)[] = [];
  private timers: { at: number; run: () => void }[] = [];

  connect = (url: string) => {
    const send = (data: Uint8Array) => {
      const { kind } = fromBinary(LiveRequestSchema, data);
      const subscription = kind.case === 'subscribe' ? kind.value : undefined;
      this.subscribed.push(subscription?.selectors);
      this.fast = subscription?.also[0]?.selectors;
    };
    const socket = {
      binaryType: '',
      onopen: null,
      onclose: null,
      onmessage: null,
      send,
      close: () => {},
    };
    this.sockets.set(url.replace('ws:', 'http:').replace('/api/v1/live', ''), socket);
    return socket;
  };
  fetch = (async (url: string, init?: RequestInit) => {
    if (init?.method === 'POST')
      this.posted.push({ url, body: JSON.parse((init.body as string | undefined) ?? 'null') });
    const response = this.respond(url);
    if (!response) throw new TypeError('refused');
    return new Response(JSON.stringify(response[1]), { status: response[0] });
  }) as typeof fetch;
  load = (name: string) => localStorage.getItem(name) ?? undefined;
  save = (name: string, value: string) => localStorage.setItem(name, value);
  address = () => this.location;
  show = (address: string) => void (this.location = new URL(address, this.location).href);
  now = () => this.clock;
  localMs = () => AT + this.clock;
  after = (ms: number, run: () => void) => {
    const timer = { at: this.clock + ms, run };
    this.timers.push(timer);
    return () => void (this.timers = this.timers.filter((each) => each !== timer));
  };
  every = (_: number, run: () => void) => void this.tickers.push(run);
  nextFrame = (run: () => void) => void this.frames.push(run);
  tab = {
    token: () => '',
    saveToken() {},
    broadcast() {},
    listen() {},
    takeTicket: () => undefined,
    keepLogin() {},
    takeLogin: () => undefined,
    go() {},
  };
  savePeers = () => {};
  play = () => true;

  emit(url: string, kind: ResponseKind): void {
    const bytes = toBinary(LiveResponseSchema, create(LiveResponseSchema, { kind }));
    this.sockets.get(url)?.onmessage?.({ data: bytes.slice().buffer });
  }

  /** Advances the time, runs the timers that are due, and paints a frame. */
  async advance(ms: number): Promise<void> {
    this.clock += ms;
    for (const timer of this.timers.filter(({ at }) => at <= this.clock)) {
      this.timers = this.timers.filter((each) => each !== timer);
      timer.run();
    }
    for (const ticker of this.tickers) ticker();
    for (const frame of this.frames.splice(0)) frame();
    // Flush pending promises. One call is a chain of about ten.
    for (let i = 0; i < 50; i++) await Promise.resolve();
    await tick();
    flushSync();
  }
}

const welcome = (
  node: string,
  isLeader: boolean,
  term: bigint,
  version = '0.2.0',
): ResponseKind => ({
  case: 'welcome',
  value: { node, isLeader, term, peers: [N1, N2], timeUnixMs: BigInt(AT), version },
});
const sample = (value: number) => ({
  timeUnixNs: BigInt(AT) * 1_000_000n,
  quality: Quality.GOOD,
  value: { kind: { case: 'number' as const, value } },
});
const snapshot = (term: bigint, generation = 1): ResponseKind => ({
  case: 'snapshot',
  value: {
    term,
    generation,
    tags: [
      {
        tag: 'vacuum/stand-1/gauge_high',
        unit: 'mbar',
        owner: 'n2',
        type: 'f32',
        access: Access.READ,
        sample: sample(3.1e-9),
      },
      {
        ...{
          tag: SETPOINT,
          unit: 'degC',
          owner: 'n1',
          type: 'f32',
          access: Access.READ_WRITE,
          sample: sample(20),
        },
        limits: { min: 5, max: 40 },
        rung: 'F1',
        setpoint: {
          value: sample(20).value,
          revision: 3n,
          state: CommandState.VERIFIED,
          actor: 'ada',
        },
      },
    ],
  },
});
const frame = (term: bigint, value: number): ResponseKind => ({
  case: 'frame',
  value: {
    term,
    generation: 1,
    baseUnixMs: BigInt(AT),
    ids: [1],
    values: [value],
    dtMs: [100],
    qualities: [Quality.GOOD],
  },
});

let mounted: Record<string, never> | undefined;
afterEach(() => {
  if (mounted) void unmount(mounted);
  mounted = undefined;
  localStorage.clear();
});

/** Mounts the UI with n1 as the leader and its first snapshot shown. */
async function open(): Promise<{ browser: FakeBrowser; page: AppState }> {
  const browser = new FakeBrowser();
  const page = new AppState(browser);
  page.start();
  mounted = mount(App, { target: document.body, props: { page } });
  browser.sockets.get(N1)?.onopen?.();
  browser.emit(N1, welcome('n1', true, 3n));
  browser.sockets.get(N2)?.onopen?.();
  browser.emit(N2, welcome('n2', false, 3n));
  browser.emit(N1, snapshot(3n));
  await browser.advance(16);
  return { browser, page };
}

const row = (tag: string) => document.querySelector<HTMLElement>(`[data-row="${tag}"]`);
const cells = (tag: string) =>
  [...(row(tag)?.querySelectorAll('[role=gridcell]') ?? [])].map((cell) =>
    cell.textContent?.trim().replace(/\s+/g, ' '),
  );
const press = (target: Element | null, key: string, more: KeyboardEventInit = {}) =>
  target?.dispatchEvent(
    new KeyboardEvent('keydown', { key, bubbles: true, cancelable: true, ...more }),
  );
const grid = () => document.querySelector('[role=grid]');
const panel = () => document.querySelector<HTMLElement>('section[aria-label=Setpoint]');

describe('the live table', () => {
  it('shows every tag with value, unit, quality, age, setpoint and owner, ordered by name', async () => {
    await open();
    expect(
      [...document.querySelectorAll('[data-row]')].map(
        (each) => (each as HTMLElement).dataset['row'],
      ),
    ).toEqual([SETPOINT, 'vacuum/stand-1/gauge_high']);
    expect(cells(SETPOINT)).toEqual(['20', '°C', 'Good', '< 1 s', '20 verified', 'n1']);
    expect(document.querySelector('[data-testid=link]')?.textContent).toContain('n1 leads, term 3');
  });

  it('paints frames once per animation frame', async () => {
    const { browser } = await open();
    browser.emit(N1, frame(3n, 20.5));
    await tick();
    expect(cells(SETPOINT)[0]).toBe('20');
    await browser.advance(16);
    expect(cells(SETPOINT)[0]).toBe('20.5');
  });

  it('keeps its values when the leader dies, disables writing, and continues with the next leader', async () => {
    const { browser } = await open();
    browser.sockets.get(N1)?.onclose?.();
    await browser.advance(600);
    expect(cells(SETPOINT)[0]).toBe('20');
    expect(document.querySelector('[data-testid=notice-lost]')?.textContent).toContain('Lost n1');
    browser.emit(N2, welcome('n2', true, 4n));
    // A frame before the new leader's snapshot would be applied with the old leader's ids.
    browser.emit(N2, frame(4n, 99));
    await browser.advance(16);
    expect(cells(SETPOINT)[0]).toBe('20');
    browser.emit(N2, snapshot(4n));
    browser.emit(N2, frame(4n, 21));
    await browser.advance(500);
    expect(cells(SETPOINT)[0]).toBe('21');
    expect(document.querySelector('[data-testid=notice-switched]')?.textContent).toContain(
      'Now on n2',
    );
  });

  it('reports when the next leader runs another version', async () => {
    const { browser } = await open();
    const notice = () => document.querySelector('[data-testid=notice-version]')?.textContent;
    expect(notice()).toBeUndefined();
    browser.emit(N2, welcome('n2', true, 4n, '0.3.0'));
    browser.emit(N2, snapshot(4n));
    await browser.advance(500);
    expect(notice()).toContain('The leader runs 0.3.0 now. Reload this page when convenient.');
  });

  it('marks a value as stale, with its age by the site’s clock', async () => {
    const { browser } = await open();
    await browser.advance(1_000);
    // That clock is two seconds ahead of the browser's.
    browser.emit(N1, { case: 'heartbeat', value: { timeUnixMs: BigInt(AT + 3_016) } });
    await browser.advance(2_000);
    expect(cells(SETPOINT).slice(2, 4)).toEqual(['◷ Stale', '5.0 s']);
  });
});

describe('Confirm without a leader', () => {
  async function confirmAfter(outageMs: number) {
    const { browser, page } = await open();
    page.address.go({ subject: SETPOINT });
    const reading = page.tags.readingOf(SETPOINT);
    if (reading) page.commands.propose(reading, undefined, '21');
    browser.sockets.get(N1)?.onclose?.();
    await browser.advance(outageMs);
    panel()?.querySelector<HTMLButtonElement>('[aria-label=Review] button.primary')?.click();
    await browser.advance(16);
    return browser.posted.filter(({ url }) => url.endsWith('/commands'));
  }

  it('is sent during an election', async () => {
    expect((await confirmAfter(600))[0]?.body).toMatchObject({ tag: SETPOINT });
    expect(document.querySelector('.status-bar [data-testid=notice-lost]')).not.toBeNull();
  });

  it('is reported as not sent during a longer outage', async () => {
    expect(await confirmAfter(20_000)).toEqual([]);
    expect(panel()?.querySelector('[aria-label=Review] [role=alert]')?.textContent).toContain(
      'Not sent',
    );
  });
});

describe('a takeover', () => {
  const cluster = (epoch: bigint, more: object): ResponseKind => ({
    case: 'cluster',
    value: {
      initialised: true,
      leader: 'n1',
      nodes: [{ name: 'n1' }, { name: 'n2', draining: true }],
      segments: [
        {
          name: 'cryo',
          owner: 'n2',
          epoch,
          leaseRemainingMs: 1_240n,
          devices: 2,
          devicesOnline: 2,
          cause: GrantCause.SESSION_EXPIRED,
        },
      ],
      takeovers: [
        {
          segment: 'cryo',
          from: 'n1',
          to: 'n2',
          epoch: 3n,
          beganUnixMs: BigInt(AT - 12_000),
          assignedMs: 1_810n,
          ...more,
        },
      ],
    },
  });
  const text = (selector: string) =>
    document.querySelector(selector)?.textContent?.trim().replace(/\s+/g, ' ');

  it('shows the new owner, the gap in control, and the draining node', async () => {
    const { browser } = await open();
    press(document.body, '7');
    browser.emit(N1, cluster(3n, {}));
    await browser.advance(16);
    const rowOf = (table: string) =>
      [...document.querySelectorAll(`table[aria-label^="${table}"] tbody tr > *`)].map((cell) =>
        cell.textContent?.trim().replace(/\s+/g, ' '),
      );
    expect(rowOf('Segment owners')).toEqual(['cryo', 'n2', '2', '', 'n1 was lost', 'taking over']);
    expect(rowOf('Takeover at')).toEqual([
      'cryo',
      'n2',
      '16:23:53.000',
      '1 810 ms',
      '–',
      '–',
      '–',
      '',
    ]);
    expect(text('[aria-label="Node n2"] h2')).toContain('Draining, 1 left');
    browser.emit(N1, cluster(3n, { enabledMs: 1_911n }));
    await browser.advance(16);
    expect(rowOf('Segment owners').at(-1)).toBe('good');
    expect(rowOf('Takeover at')[6]).toBe('1 911 ms');
  });

  it('keeps a tag held until a user confirms it', async () => {
    const { browser, page } = await open();
    const held = snapshot(3n);
    if (held.case === 'snapshot')
      Object.assign(held.value.tags?.[1] ?? {}, { hold: { reason: 1 } });
    browser.emit(N1, held);
    await browser.advance(16);
    expect(cells(SETPOINT)[4]).toBe('20 held');
    press(grid(), 'ArrowDown');
    press(grid(), 'Enter');
    await browser.advance(0);
    expect(page.commands.flows.size, 'no draft begins').toBe(0);
    expect(panel()?.querySelector('[data-testid=notice-tag]')?.textContent).toContain(
      'until a user has checked it',
    );
    expect(panel()?.querySelector<HTMLButtonElement>('button.primary')?.disabled).toBe(true);
    const confirmButton = [...(panel()?.querySelectorAll('button') ?? [])].find((button) =>
      button.textContent?.includes('Allow writes'),
    );
    browser.respond = (url) => (url.endsWith('/holds/confirm') ? [200, {}] : undefined);
    confirmButton?.click();
    confirmButton?.click();
    await browser.advance(0);
    expect(browser.posted.map(({ body }) => body)).toMatchObject([
      { tag: SETPOINT, actor: 'operator' },
    ]);
  });

  it.each([
    ['Stay at 20 °C', true],
    ['Continue to 30.125 °C', undefined],
  ])('shows no countdown for a stalled ramp, and offers to %s', async (choice, adopt) => {
    const { browser } = await open();
    const held = snapshot(3n);
    const ramp = {
      state: RampState.RAMPING,
      target: sample(30.125).value,
      ratePerS: 0.5,
      timeToTargetS: 0,
    };
    if (held.case === 'snapshot')
      Object.assign(held.value.tags?.[1] ?? {}, { hold: { reason: 1 }, ramp });
    browser.emit(N1, held);
    await browser.advance(16);
    press(grid(), 'ArrowDown');
    await browser.advance(0);
    expect(text('[data-testid=ramp]')).toContain('Stalled');
    expect(panel()?.textContent).not.toMatch(/left|done at|Allow writes/);
    browser.respond = (url) => (url.endsWith('/holds/confirm') ? [200, {}] : undefined);
    [...(panel()?.querySelectorAll('button') ?? [])]
      .find((button) => button.textContent?.trim() === choice)
      ?.click();
    await browser.advance(0);
    expect(browser.posted.map(({ body }) => (body as { adopt?: boolean }).adopt)).toEqual([adopt]);
  });
});

describe('setting a setpoint with the keyboard', () => {
  const command = (state: CommandState, id: string) =>
    ({ case: 'command', value: create(CommandSchema, { id, tag: SETPOINT, state }) }) as const;
  const states = () =>
    [...document.querySelectorAll('ol [data-state]')].map(
      (step) => (step as HTMLElement).dataset['state'],
    );

  async function reviewed(text: string) {
    const { browser, page } = await open();
    press(grid(), 'ArrowDown');
    await browser.advance(0);
    press(grid(), 'Enter');
    await browser.advance(0);
    const entry = document.querySelector<HTMLInputElement>('[data-entry]')!;
    expect(document.activeElement).toBe(entry);
    entry.value = text;
    entry.dispatchEvent(new Event('input', { bubbles: true }));
    flushSync();
    entry.form?.requestSubmit();
    await browser.advance(0);
    return { browser, page };
  }

  it('warns of another user’s setpoint below Confirm, so that the button does not move', async () => {
    const { browser } = await reviewed('22.5');
    const changed = snapshot(3n);
    const setpoint = { value: sample(25).value, revision: 4n, actor: 'bob' };
    if (changed.case === 'snapshot') Object.assign(changed.value.tags?.[1] ?? {}, { setpoint });
    browser.emit(N1, changed);
    await browser.advance(16);

    expect(
      document.querySelector('[role=group][aria-label=Review]')?.textContent?.replace(/\s+/g, ' '),
    ).toMatch(/Last set by ada.*Confirm.*The setpoint changed while you were typing/);
  });

  it('reviews first, sends once, and shows each step as the site reports it', async () => {
    const { browser } = await reviewed('22.5');
    expect(
      document.querySelector('[data-testid=review]')?.textContent?.replace(/\s+/g, ' ').trim(),
    ).toBe('20 → 22.5 °C (+2.5)');
    expect(browser.posted).toEqual([]);
    browser.respond = (url) =>
      url.endsWith('/commands')
        ? [200, { command: { id: '', tag: SETPOINT, state: 'COMMAND_STATE_COMMITTED' } }]
        : undefined;
    press(panel(), 'Enter', { ctrlKey: true });
    press(panel(), 'Enter', { ctrlKey: true });
    await browser.advance(0);
    expect(browser.posted).toHaveLength(1);
    const sent = fromJson(SetSetpointRequestSchema, browser.posted[0]?.body as never);
    expect(sent).toMatchObject({
      tag: SETPOINT,
      expectedRevision: 3n,
      actor: 'operator',
      value: { kind: { case: 'number', value: 22.5 } },
    });
    expect(states()).toEqual(['done', 'current', 'waiting', 'waiting']);
    for (const [state, expected] of [
      [CommandState.COMMITTED, ['done', 'done', 'current', 'waiting']],
      [CommandState.WRITTEN, ['done', 'done', 'done', 'current']],
      [CommandState.VERIFIED, ['done', 'done', 'done', 'done']],
    ] as const) {
      browser.emit(N1, command(state, sent.id));
      await browser.advance(16);
      expect(states()).toEqual(expected);
    }
    expect(cells(SETPOINT)[0], 'the readback, never the requested value').toBe('20');
    expect(document.querySelector('.sr-only[role=status]')?.textContent).toContain('verified');
  });

  it('shows why the site refused', async () => {
    const { browser } = await reviewed('99');
    expect(panel()?.textContent).toContain('Outside 5 to 40 °C');
    browser.respond = (url) => {
      const id = (browser.posted[0]?.body as { id: string }).id;
      const error = { code: 'LAB3005', message: '99 is outside 5 to 40', remedy: 'Choose less.' };
      return url.endsWith('/commands')
        ? [200, { command: { id, tag: SETPOINT, state: 'COMMAND_STATE_REJECTED', error } }]
        : undefined;
    };
    press(panel(), 'Enter', { ctrlKey: true });
    await browser.advance(0);
    expect(panel()?.textContent).toMatch(/Rejected.*LAB3005.*Choose less\./s);
  });

  it('retries with the next leader if the leader dies just before the confirmation', async () => {
    const { browser } = await reviewed('22.5');
    browser.sockets.get(N1)?.onclose?.();
    // The display has not changed yet, so the confirmation is intended.
    press(panel(), 'Enter', { ctrlKey: true });
    await browser.advance(0);
    expect(browser.posted.length).toBeGreaterThan(0);
  });

  it('goes back without losing the input, and writes nothing without a leader', async () => {
    const { browser } = await reviewed('22.5');
    browser.sockets.get(N1)?.onclose?.();
    await browser.advance(4_000);
    press(panel(), 'Enter', { ctrlKey: true });
    await browser.advance(0);
    expect(browser.posted).toEqual([]);
    press(panel(), 'Escape');
    await browser.advance(0);
    expect(document.querySelector<HTMLInputElement>('[data-entry]')?.value).toBe('22.5');
    press(panel(), 'Escape');
    expect(document.activeElement).toBe(grid());
    expect(cells(SETPOINT)[4]).toBe('22.5 draft');
  });
});

describe('alarms', () => {
  const alarm = (more: object = {}) => ({
    ...{
      alarm: `${SETPOINT}/high`,
      state: 'unacknowledged',
      priority: 'high',
      occurrence: '3',
      active: true,
    },
    ...{ raisedUnixNs: `${AT - 240_000}000000`, value: { number: 31.5 }, unit: 'degC', ...more },
  });
  const text = (selector: string) =>
    document.querySelector(selector)?.textContent?.replace(/\s+/g, ' ').trim();
  const openWith = async (...alarms: object[]) => {
    const { browser, page } = await open();
    browser.respond = (url) => (url.endsWith('/alarms') ? [200, { alarms }] : undefined);
    await browser.advance(2_000);
    return { browser, page };
  };

  it('are shown as unknown until the site reports that there are none', async () => {
    const { browser } = await open();
    expect(text('header')).toContain('Alarms unknown');
    browser.respond = (url) => (url.endsWith('/alarms') ? [200, {}] : undefined);
    await browser.advance(2_000);
    expect(text('header')).toContain('No alarms');
  });

  it('are counted in the top bar, marked in the row, and shown in the alarm line', async () => {
    await openWith(alarm());
    expect(text('[aria-label=Alarms]')).toBe('1');
    expect(text('header')).toContain('1 to acknowledge');
    expect(row(SETPOINT)?.querySelector('svg')?.getAttribute('aria-label')).toBe(
      'high, not acknowledged',
    );
    expect(
      text('footer'),
      'the live value with its quality, not the one that raised the alarm',
    ).toContain('Temperature setpoint is high chiller-1 20◷ °C, for 4 min');
  });

  it('that have cleared say so in the alarm line, in the list and on the card of a node', async () => {
    const lost = { alarm: 'system/node-lost/n2', text: 'n2 is not responding' };
    const { browser, page } = await openWith(alarm({ ...lost, state: 'returned', active: false }));
    const title = 'Cleared: The node does not respond';
    expect(text('footer')).toContain(title);

    press(document.body, '7');
    const nodes = [{ name: 'n2', role: NodeRole.FOLLOWER }];
    browser.emit(N1, { case: 'cluster', value: { nodes } });
    await browser.advance(16);
    expect(text('[aria-label="Node n2"]')).toContain(title);

    page.address.go({ page: 'alarms', subject: lost.alarm });
    await browser.advance(16);
    expect(text('[data-alarm]')).toContain(title);
    expect(text('tr.detail')).toContain('Earlier message n2 is not responding');
  });

  it('are acknowledged once for the displayed occurrence, and shown as acknowledged after the site confirms', async () => {
    const { browser, page } = await openWith(alarm());
    page.operator.setName(' ann ');
    browser.respond = () => [200, { alarms: [alarm()] }];
    const button = document.querySelector<HTMLButtonElement>('footer button');
    button?.click();
    button?.click();
    await browser.advance(0);
    expect(browser.posted.map(({ body }) => body)).toMatchObject([
      { alarm: `${SETPOINT}/high`, occurrence: '3', actor: 'ann' },
    ]);
    expect(text('footer'), 'the site has not confirmed it').toContain('Acknowledge');
    browser.respond = (url) =>
      url.endsWith('/alarms')
        ? [200, { alarms: [alarm({ state: 'acknowledged', acknowledged: true })] }]
        : undefined;
    browser.emit(N1, { case: 'heartbeat', value: { timeUnixMs: BigInt(AT) } });
    await browser.advance(1_000);
    expect(text('footer')).toBeUndefined();
    expect(row(SETPOINT)?.querySelector('svg')?.getAttribute('aria-label')).toBe('high');
  });

  it('show why an acknowledgement failed', async () => {
    const { browser } = await openWith(alarm());
    const changed = {
      code: 'LAB7102',
      message: 'it has occurrence 4 by now',
      remedy: 'Look at it again.',
    };
    browser.respond = (url) =>
      url.endsWith('/acknowledge') ? [409, changed] : [200, { alarms: [alarm()] }];
    document.querySelector<HTMLButtonElement>('footer button')?.click();
    await browser.advance(0);
    expect(text('footer [role=alert]')).toBe('it has occurrence 4 by now');
  });
});

it('stores the name and the theme in this browser', async () => {
  const { page, browser } = await open();
  page.operator.setTheme('dark');
  page.operator.setName('ann');
  await browser.advance(0);
  expect(document.documentElement.dataset['theme']).toBe('dark');
  const reloaded = new AppState(new FakeBrowser()).operator;
  expect([reloaded.actor, reloaded.theme]).toEqual(['ann', 'dark']);
});

it('subscribes only to the tags that the current page shows', async () => {
  const { browser } = await open();
  // Each subscription goes to both nodes.
  const latest = () => browser.subscribed.slice(-2);
  expect(latest()).toEqual([['**'], ['**']]);
  press(document.body, '7');
  await browser.advance(0);
  expect(latest()).toEqual([['-'], ['-']]);
  press(document.body, '3');
  await browser.advance(0);
  expect(latest()).toEqual([['**'], ['**']]);
});

it('subscribes to the rows on screen at the fast rate', async () => {
  const { browser } = await open();
  browser.emit(N1, snapshot(3n));
  for (const value of [20.5, 21]) {
    browser.emit(N1, frame(3n, value));
    await browser.advance(16);
  }
  expect(browser.fast).toEqual(['vacuum/stand-1/gauge_high', SETPOINT]);
  const before = browser.subscribed.length;
  browser.emit(N1, frame(3n, 22));
  await browser.advance(16);
  expect(browser.subscribed, 'only once while the rows stay the same').toHaveLength(before);
  press(document.body, '7');
  await browser.advance(16);
  expect(browser.fast).toBeUndefined();
});

describe('the trends', () => {
  const fakeHistory = (browser: FakeBrowser) => {
    const requests: string[] = [];
    browser.respond = (url) => {
      if (url.includes('/history?') && !url.includes('format=summary'))
        requests.push(new URL(url).searchParams.get('selector') ?? '');
      return url.includes('/history?') ? [200, {}] : undefined;
    };
    return requests;
  };

  it('start with the selected tag, and fetch missed history after a leader change', async () => {
    const { browser } = await open();
    const requests = fakeHistory(browser);
    press(grid(), 'Home');
    press(document.body, 't');
    await browser.advance(0);
    expect(document.querySelector('h1')?.textContent).toBe('Trends');
    expect(browser.address()).toBe(`${N1}/trends?of=${SETPOINT}`);
    expect(browser.subscribed.at(-1)).toEqual([SETPOINT]);
    requests.length = 0;
    browser.emit(N1, frame(3n, 21));
    await browser.advance(1_000);
    expect(requests).toEqual([]);
    expect(document.querySelector('[data-testid=at]')?.textContent).toBe('21.00');
    browser.sockets.get(N1)?.onclose?.();
    browser.emit(N2, welcome('n2', true, 4n));
    browser.emit(N2, snapshot(4n));
    await browser.advance(16);
    expect(requests).toContain(SETPOINT);
  });

  it('pause on Space, and put the time in the URL', async () => {
    const { browser } = await open();
    fakeHistory(browser);
    press(document.body, '4');
    await browser.advance(0);
    press(document.body, ' ');
    await browser.advance(0);
    expect(browser.address()).toMatch(/at=2026-11-22T16:24:0\dZ$/);
    press(document.body, ' ');
    await browser.advance(0);
    expect(browser.address()).not.toContain('at=');
  });
});

describe('the keys', () => {
  it('switch pages, except while the user types', async () => {
    const { browser, page } = await open();
    const pageTitle = () => document.querySelector('h1')?.textContent;
    press(document.querySelector('input[type=search]'), '7');
    await browser.advance(0);
    expect(pageTitle()).toBe('Tags');
    press(document.body, '7');
    await browser.advance(0);
    expect([pageTitle(), page.address.route.page]).toEqual(['Cluster', 'cluster']);
    const marked = [...document.querySelectorAll('nav [aria-current=page]')];
    expect(marked.map(({ textContent }) => textContent?.trim())).toEqual(['System', 'Cluster']);
  });

  it('are listed in the help', async () => {
    await open();
    press(document.body, '?');
    const listed = document.querySelector('dialog[open]')?.textContent?.replace(/\s+/g, ' ');
    for (const line of [
      '0 to 9 go to a page: 1 Overview, 2 Devices',
      '↓j next row',
      'Ctrl+Enter write the reviewed value',
    ])
      expect(listed).toContain(line);
  });
});

describe('blockers', () => {
  it('are fetched before the user types, and prevent a draft', async () => {
    const { browser, page } = await open();
    let requests = 0;
    const message = 'the permit interlock door blocks writes to it: it is open';
    browser.respond = (url) => {
      if (!url.includes('/explain?')) return undefined;
      requests += 1;
      return [
        200,
        {
          refused: true,
          reasons: [{ weight: 'refuses', about: 'interlock', code: 'LAB7201', message }],
        },
      ];
    };
    press(grid(), 'ArrowDown');
    await browser.advance(0);
    expect(panel()?.querySelector('[data-testid=obstacle]')?.textContent).toContain(message);
    press(grid(), 'Enter');
    await browser.advance(0);
    expect(page.commands.flows.size).toBe(0);
    const audit = (number: bigint, action: string): ResponseKind => ({
      case: 'audit',
      value: { lastNumber: number, entries: [{ number, action }] },
    });
    browser.emit(N1, audit(7n, 'setpoint'));
    await browser.advance(0);
    expect(requests, 'a setpoint entry does not affect blockers').toBe(1);
    browser.emit(N1, audit(8n, 'interlock'));
    await browser.advance(0);
    await browser.advance(0);
    expect(requests, 'an interlock entry does').toBe(2);
    // Neither the twice-a-second tick nor a new snapshot should cause a request.
    browser.emit(N1, snapshot(3n, 2));
    for (let i = 0; i < 3; i++) await browser.advance(500);
    expect(requests).toBe(2);
    await browser.advance(3_500);
    expect(requests).toBe(3);
  });
});

describe('a draft', () => {
  it('does not begin for a read-only tag', async () => {
    const { browser, page } = await open();
    press(grid(), 'End');
    press(grid(), 'Enter');
    await browser.advance(0);
    expect(page.address.route.subject).toBe('vacuum/stand-1/gauge_high');
    expect(page.commands.flows.size).toBe(0);
    expect(cells('vacuum/stand-1/gauge_high')[4]).toBe('');
  });

  it('starts from the reading of a lost setpoint, and warns above Confirm', async () => {
    const { browser } = await open();
    const turnedDown = snapshot(3n);
    const number = (value: number) => ({ kind: { case: 'number', value } });
    const setpoint = { value: number(225), revision: 1n, lost: { actual: number(20) } };
    if (turnedDown.case === 'snapshot')
      Object.assign(turnedDown.value.tags?.[1] ?? {}, { setpoint });
    browser.emit(N1, turnedDown);
    await browser.advance(16);
    press(grid(), 'Home');
    press(grid(), 'Enter');
    await browser.advance(0);
    document.querySelector<HTMLInputElement>('[data-entry]')?.form?.requestSubmit();
    await browser.advance(0);

    expect(
      document.querySelector('[role=group][aria-label=Review]')?.textContent?.replace(/\s+/g, ' '),
    ).toMatch(/20 → 225 °C \(\+205\).*The setpoint is lost.*Confirm/);
  });

  it('of a tag that was never set shows the difference from its readback', async () => {
    const { browser } = await open();
    const withoutSetpoint = snapshot(3n);
    if (withoutSetpoint.case === 'snapshot')
      Object.assign(withoutSetpoint.value.tags?.[1] ?? {}, { setpoint: undefined });
    browser.emit(N1, withoutSetpoint);
    await browser.advance(16);
    press(grid(), 'Home');
    press(grid(), 'Enter');
    await browser.advance(0);
    const entry = document.querySelector<HTMLInputElement>('[data-entry]')!;
    expect(entry.value).toBe('');
    entry.value = '225';
    entry.dispatchEvent(new Event('input', { bubbles: true }));
    flushSync();
    entry.form?.requestSubmit();
    await browser.advance(0);
    expect(
      document.querySelector('[data-testid=review]')?.textContent?.replace(/\s+/g, ' ').trim(),
    ).toBe('20 → 225 °C (+205)');
  });
});

describe('a dead node', () => {
  it('shows no metrics that look live', async () => {
    const { browser } = await open();
    press(document.body, '7');
    const fields = { samplesPerS: 68, appliedIndex: 9n };
    browser.emit(N1, {
      case: 'cluster',
      value: {
        nodes: [
          { name: 'n1', role: NodeRole.LEADER, ...fields },
          { name: 'n2', role: NodeRole.UNREACHABLE, ...fields },
        ],
        segments: [
          {
            name: 'cryo',
            owner: 'n2',
            epoch: 3n,
            leaseRemainingMs: 0n,
            devices: 2,
            devicesOnline: 2,
          },
        ],
      },
    });
    await browser.advance(16);
    const card = (node: string) =>
      document.querySelector(`[aria-label="Node ${node}"]`)?.textContent;
    expect(card('n1')).toContain('68 samples/s');
    expect(card('n2')).not.toMatch(/samples|entry/);
    expect(document.querySelector('table[aria-label="Segment owners"]')?.textContent).toContain(
      'not controlled',
    );
    expect(document.querySelector('header')?.textContent).toContain('0 of 1 segments controlled');
    browser.sockets.get(N1)?.onclose?.();
    await browser.advance(500);
    expect(card('n1')).not.toContain('samples');
  });
});

describe('the demo', () => {
  const DEMO_URL = 'http://127.0.0.1:7698';
  const button = () =>
    [...document.querySelectorAll('button')].find(
      ({ textContent }) => textContent === 'Kill the leader',
    );
  const statusText = () =>
    button()?.parentElement?.querySelector('[role=status]')?.textContent?.trim();

  async function openCluster(demonstration: string) {
    const { browser } = await open();
    press(document.body, '7');
    browser.emit(N1, {
      case: 'cluster',
      value: { leader: 'n1', nodes: [{ name: 'n1', role: NodeRole.LEADER }], demonstration },
    });
    await browser.advance(16);
    return browser;
  }

  it('has a button that kills the leader, and reports the outage', async () => {
    const browser = await openCluster(DEMO_URL);
    const outage = { summary: 'n2 took over the furnace in 1.9 s. No command was lost.' };
    browser.respond = (url) => (url === `${DEMO_URL}/kill-leader` ? [200, outage] : undefined);
    button()?.click();
    browser.sockets.get(N1)?.onclose?.();
    await browser.advance(800);
    browser.emit(N2, welcome('n2', true, 4n));
    browser.emit(N2, snapshot(4n));
    await browser.advance(16);
    expect(statusText()).toBe(outage.summary);
  });

  it('shows why the kill was refused', async () => {
    const browser = await openCluster(DEMO_URL);
    browser.respond = () => [409, 'n2 is away'];
    button()?.click();
    await browser.advance(16);
    expect(statusText()).toBe('Failed: n2 is away.');
  });

  it('button is absent on a real site', async () => {
    await openCluster('');
    expect(document.querySelector('[aria-label="Node n1"]')).not.toBeNull();
    expect(button()).toBeUndefined();
  });
});

describe('the recent commands', () => {
  it('are retried after a failure, and shown as empty only after a node returns an empty list', async () => {
    const { browser } = await open();
    press(document.body, '6');
    await browser.advance(0);
    const recent = () => document.querySelector('[aria-label="Recent commands"]')?.textContent;
    expect(recent()).toContain('The list of commands could not be loaded. Retrying.');
    browser.respond = (url) => (url.includes('/commands?') ? [200, { commands: [] }] : undefined);
    await browser.advance(2_000);
    expect(recent()).toContain('No commands yet');
  });

  it('do not show the value that a node fills in for a call with named arguments', async () => {
    const { browser, page } = await open();
    const call = { tag: SETPOINT, kind: 'COMMAND_KIND_ACTION', value: { number: 1 } };
    const commands = [
      { ...call, id: 'a', argumentsJson: '{}' },
      { ...call, id: 'b', argumentsJson: '{"speed":2}' },
    ];
    browser.respond = (url) => (url.includes('/commands?') ? [200, { commands }] : undefined);
    page.address.go({ page: 'tags', subject: SETPOINT });
    await browser.advance(2_000);

    const outcomes = [...document.querySelectorAll('[aria-label="Recent commands"] .outcome')];
    expect(outcomes.map((each) => each.firstChild?.textContent?.trim()).sort()).toEqual([
      'call',
      'call {"speed":2}',
    ]);
  });
});

it('a replay offers no operations', async () => {
  const { page } = await open();
  expect([page.isOperable, page.at(AT - 60_000).page.isOperable]).toEqual([true, false]);
});

it('a kiosk rotates through the pages and offers no operations', async () => {
  const { browser, page } = await open();
  page.address.go({ page: '', kiosk: '1' });
  await browser.advance(0);
  const seen: string[] = [];
  for (let turn = 0; turn < 5; turn++) {
    seen.push(document.querySelector('h1')?.textContent ?? '');
    expect(document.querySelector('nav')).toBeNull();
    await browser.advance(20_000);
  }
  expect(seen).toEqual(['Overview', 'Devices', 'Trends', 'Alarms', 'Overview']);
  page.address.go({ page: 'tags', subject: SETPOINT });
  await browser.advance(0);
  const buttons = [...document.querySelectorAll('main button')].map((button) =>
    button.textContent?.trim(),
  );
  expect(buttons.filter((text) => /^(Set|Review|Take control)\b/.test(text ?? ''))).toEqual([]);
});

describe('the commands page', () => {
  const button = (text: string) =>
    [...document.querySelectorAll('main button')].find((each) => each.textContent?.includes(text));

  it('confirms the reviewed commands of several tags together', async () => {
    const { browser, page } = await open();
    for (const tag of [SETPOINT, 'laser/laser-1/power'])
      page.commands.propose(
        create(TagReadingSchema, { tag, type: 'f32', access: Access.READ_WRITE }),
        undefined,
        '7',
      );
    press(document.body, '6');
    await browser.advance(0);
    (button('Confirm all 2') as HTMLButtonElement).click();
    await browser.advance(0);
    // No node responds, so the first command goes to both with one id, and the second waits for it.
    const sent = () => [
      ...new Map(
        browser.posted
          .map(({ body }) => body as { id: string; tag: string })
          .map(({ id, tag }) => [id, tag]),
      ).values(),
    ];
    expect(sent()).toEqual([SETPOINT]);
    browser.respond = (url) =>
      url.endsWith('/commands')
        ? [200, { command: { state: 'COMMAND_STATE_VERIFIED' } }]
        : undefined;
    await browser.advance(600);
    await browser.advance(0);
    expect(sent()).toEqual([SETPOINT, 'laser/laser-1/power']);
    expect(button('Confirm')).toBeUndefined();
  });

  it('gives several commands one reason, and holds back those after a refused one', async () => {
    const { browser, page } = await open();
    const tags = [SETPOINT, 'laser/laser-1/power', 'gas/gas-1/valve'];
    for (const tag of tags)
      page.commands.propose(
        create(TagReadingSchema, { tag, type: 'f32', access: Access.READ_WRITE }),
        undefined,
        '7',
      );
    press(document.body, '6');
    await browser.advance(0);
    const reason = document.querySelector<HTMLInputElement>(
      '[aria-label="Reviewed, not sent"] input',
    ) as HTMLInputElement;
    reason.value = 'new sample';
    reason.dispatchEvent(new Event('input', { bubbles: true }));
    // The first is accepted and the second is refused.
    browser.respond = (url) => {
      if (!url.endsWith('/commands')) return undefined;
      const { id, tag } = browser.posted.at(-1)?.body as { id: string; tag: string };
      return tag === SETPOINT
        ? [200, { command: { id, tag, state: 'COMMAND_STATE_VERIFIED' } }]
        : [409, { code: 'LAB3005', message: 'too much' }];
    };
    (button('Confirm all 3') as HTMLButtonElement).click();
    await browser.advance(0);
    await browser.advance(0);
    expect(browser.posted.map(({ body }) => body)).toMatchObject(
      tags.slice(0, 2).map((tag, at) => ({
        tag,
        reason: expect.stringMatching(`^new sample \\[set \\w{8}, ${at + 1} of 3]$`),
      })),
    );
    const set = document
      .querySelector('[aria-label="Reviewed, not sent"]')
      ?.textContent?.replace(/\s+/g, ' ');
    expect(set).toMatch(/temperature_setpoint.*verified.*power.*LAB3005 too much.*valve/);
    expect(button('Confirm it')).toBeDefined();
  });

  it('cancels a command that has not started', async () => {
    const { browser } = await open();
    press(document.body, '6');
    const id = '01890a5d-ac96-774b-bcce-b302099a8057';
    const action = { id, tag: 'furnace/furnace-1/start_run', kind: CommandKind.ACTION };
    browser.emit(N1, { case: 'command', value: { ...action, state: CommandState.COMMITTED } });
    await browser.advance(16);
    browser.respond = (url) => (url.endsWith('/commands/cancel') ? [200, {}] : undefined);
    (button('Cancel') as HTMLButtonElement).click();
    await browser.advance(0);
    expect(browser.posted.map(({ body }) => body)).toEqual([{ id, actor: 'operator' }]);
    browser.emit(N1, { case: 'command', value: { ...action, state: CommandState.DISPATCHED } });
    await browser.advance(16);
    expect(button('Cancel')).toBeUndefined();
  });
});

describe('with nothing to show', () => {
  const cluster =
    (more: object) =>
    (url: string): FakeResponse =>
      url.endsWith('/cluster')
        ? [200, { answeredBy: 'n1', nodes: [{ name: 'n1', grpc: '10.0.0.1:7600' }], ...more }]
        : undefined;
  async function empty(respond: FakeBrowser['respond']) {
    const browser = new FakeBrowser();
    browser.respond = respond;
    const page = new AppState(browser);
    mounted = mount(App, { target: document.body, props: { page } });
    await browser.advance(2_000);
    page.start();
    await browser.advance(2_000);
    return document.querySelector('[data-testid=empty]')?.textContent;
  }
  it('explains how to initialize a site', async () => {
    expect(await empty(cluster({ initialised: false }))).toContain(
      'labkeeper cluster init --endpoint 10.0.0.1:7600',
    );
  });
  it('explains how to configure devices', async () => {
    expect(await empty(cluster({ initialised: true, siteVersion: '0' }))).toContain(
      'labkeeper site apply site.toml --endpoint 10.0.0.1:7600',
    );
  });
  it('shows that it is waiting', async () => {
    expect(await empty(() => undefined)).toContain('Waiting for values');
  });
});

describe('authentication', () => {
  it('shows a warning on every page if it is off on a site exposed to a network', async () => {
    const { browser, page } = await open();
    const strip = () => document.querySelector('[data-testid=notice-open]');
    expect(strip()).toBeNull();
    browser.emit(N1, {
      case: 'welcome',
      value: { node: 'n1', isLeader: true, term: 3n, exposed: true },
    });
    for (const name of ['tags', 'audit']) {
      page.address.go({ page: name });
      await browser.advance(16);
      expect(strip()?.textContent).toContain('Authentication is off.');
    }
  });

  it('asks for no password and opens no socket if it is turned on while the page lacks TLS', async () => {
    const { browser } = await open();
    browser.emit(N1, { case: 'refused', value: { code: 'LAB8001' } });
    browser.sockets.clear();
    await browser.advance(10_000);
    const dialog = document.querySelector('dialog[aria-label="Log in"]');
    expect([
      dialog?.querySelector('a')?.href,
      dialog?.querySelector('input'),
      browser.sockets.size,
    ]).toEqual(['https://n1:1/', null, 0]);
  });
});
