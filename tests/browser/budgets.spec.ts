// What the page may cost and how long it may take, over three real nodes with 10,000 tags that all change ten times a second. `make budgets` runs
// this with optimised nodes, prints the figures, and fails beyond a budget.

import type { CDPSession, Page } from '@playwright/test';
import { type Figure, keep } from './figures';
import { expect, test } from './lab-page';
import { ask, cluster, leaderAndFollower, nodeUrls, restore, tell } from './nodes';

const [NODE = ''] = nodeUrls();
/** The one that is recorded, so that it has a past to draw. */
const TREND = 'north/rack-north/recorded';
const COUNT = 10_000;
const MINUTE = 60_000;
const MINUTES = Number(process.env['LABKEEPER_MINUTES'] ?? 10);
/** How often something is done of which the longest time counts. */
const ROUNDS = 5;
/** Slow lines, with how long all tags may take there, in ms. The thinner one carries less than the tags' changes. */
const LINES = [
  { mbit: 4, allMs: 10_000, isShort: false },
  { mbit: 0.6, allMs: 60_000, isShort: true },
];

/** Keeps a figure, and fails beyond its budget. */
function hold(figure: Required<Figure>): void {
  keep(figure);
  expect(Math.max(...figure.values), figure.what).toBeLessThanOrEqual(figure.budget);
}

/** Notes when the first value is painted, in ms since the page was asked for. */
const firstValue = (page: Page) =>
  page.addInitScript(() => {
    const look = () => {
      if (/\d/.test(document.querySelector('[data-testid=value]')?.textContent ?? ''))
        Object.assign(globalThis, { first: performance.now() });
      else requestAnimationFrame(look);
    };
    requestAnimationFrame(look);
  });
const whenFirst = (page: Page) =>
  page.waitForFunction(() => (globalThis as unknown as { first?: number }).first).then((first) => first.jsonValue() as Promise<number>);

test('the first value is there at once', async ({ browser }) => {
  test.setTimeout(2 * MINUTE);
  const values: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    // Nothing of it is known to a new one: neither the program nor the nodes.
    const context = await browser.newContext();
    const page = await context.newPage();
    await firstValue(page);
    await page.goto(`${nodeUrls()[round % 3]}/tags`);
    values.push(await whenFirst(page));
    await context.close();
  }
  hold({ what: 'a page is opened: until the first live value is painted', unit: 'ms', values, budget: 1_500 });
});

test('of ten thousand tags only the rows in view exist, and any is found', async ({ lab }) => {
  await lab.open(NODE);
  await expect(lab.page.getByTestId('count')).toHaveText(/^10\D?002\b/);
  const most = () => lab.rows.count();
  const counts = [await most()];
  await lab.rows.first().click();
  for (const key of ['PageDown', 'PageDown', 'End', 'PageUp', 'Home']) {
    await lab.page.keyboard.press(key);
    await expect(lab.page.locator('[data-row][aria-selected=true]')).toBeInViewport();
    counts.push(await most());
  }
  hold({ what: 'rows that exist while somebody scrolls', unit: '', values: counts, budget: 60 });
  const delays: number[] = [];
  for (const tag of ['value-0007', 'value-1234', 'value-2999']) {
    await lab.page.getByLabel('Filter').fill('');
    const began = Date.now();
    await lab.filter(`south/*/${tag}`);
    await expect(lab.rows).toHaveCount(1);
    delays.push(Date.now() - began);
  }
  hold({ what: 'one of 10,000 tags is looked for: until it alone is there', unit: 'ms', values: delays, budget: 500 });
});

/** Processor time that the browser has used for its pages, and for all that it does, in s. */
async function used(browser: CDPSession): Promise<{ pages: number; all: number }> {
  const { processInfo } = await browser.send('SystemInfo.getProcessInfo');
  const sum = (of: typeof processInfo) => of.reduce((total, { cpuTime }) => total + cpuTime, 0);
  return { pages: sum(processInfo.filter(({ type }) => type === 'renderer')), all: sum(processInfo) };
}

test('ten thousand tags that all change, with a trend, take a quarter of a core', async ({ lab, browser }) => {
  test.setTimeout(2 * MINUTE);
  await lab.open(NODE, `tags?of=${TREND}`);
  await expect(lab.page.getByTestId('trend').getByRole('img')).toBeVisible();
  const session = await browser.newBrowserCDPSession();
  // What is done once, such as compiling the program, is over by then.
  await lab.page.waitForTimeout(10_000);
  const [shares, whole]: number[][] = [[], []];
  for (let round = 0; round < ROUNDS; round++) {
    const [before, began] = [await used(session), Date.now()];
    await lab.page.waitForTimeout(8_000);
    const [after, s] = [await used(session), (Date.now() - began) / 1_000];
    shares!.push((100 * (after.pages - before.pages)) / s);
    whole!.push((100 * (after.all - before.all)) / s);
  }
  keep({ what: 'the same, of the whole browser, which draws without a graphics card here', unit: '% of a core', values: whole! });
  hold({ what: '10,000 tags that change ten times a second, with a trend: the page', unit: '% of a core', values: shares!, budget: 25 });
});

for (const { mbit, allMs, isShort } of LINES)
  test(`a slow line shows the latest of everything: ${mbit} Mbit/s`, async ({ lab, context }) => {
    test.setTimeout(2 * MINUTE);
    const { leader } = await cluster();
    const memory = async () => Number(await tell('memory', leader)) / 1e6;
    const before = await memory();
    const session = await context.newCDPSession(lab.page);
    await session.send('Network.enable');
    // With the way of a line to another town.
    const bytes = mbit * 125_000;
    await session.send('Network.emulateNetworkConditions', {
      offline: false,
      latency: 20,
      downloadThroughput: bytes,
      uploadThroughput: bytes,
    });
    await firstValue(lab.page);
    await lab.page.goto(`${NODE}/tags`);
    const first = await whenFirst(lab.page);
    await expect(lab.page.getByTestId('count')).toHaveText(/^10\D?002\b/, { timeout: allMs });
    const all = await lab.page.evaluate(() => performance.now());
    const shown = lab.rows.first().getByTestId('value');
    const tag = await lab.rows.first().getAttribute('data-row');
    const numberIn = (text: string | null) => Number(text?.replace(/\D/g, ''));
    const lags: number[] = [];
    for (let round = 0; round < 20; round++) {
      await lab.page.waitForTimeout(1_000);
      const seen = numberIn(await shown.textContent());
      const { tags } = await ask<{ tags: { sample: { value: { unsigned: string } } }[] }>(`/api/v1/tags?selector=${tag}`);
      // The register counts a hundredth of a second with each step.
      lags.push((Number(tags[0]?.sample.value.unsigned) - seen) * 10);
      await expect(lab.link, 'a slow link is no dead leader').toContainText('leads');
    }
    if (isShort) await expect(lab.link).toContainText('slow link');
    keep({ what: `a page is opened over ${mbit} Mbit/s: until the first live value is painted`, unit: 'ms', values: [first] });
    hold({ what: 'the same: until all 10,000 tags are there', unit: 'ms', values: [all], budget: allMs });
    hold({ what: 'how old values are there that change ten times a second', unit: 'ms', values: lags, budget: 3_000 });
    hold({ what: 'memory that it costs the leader', unit: 'MB', values: [(await memory()) - before], budget: 20 });
  });

test.describe('a leader that is lost', () => {
  test.use({ nodesDie: true });
  test.afterEach(restore);

  for (const [verb, what] of [
    ['fail', 'killed'],
    ['freeze', 'frozen'],
  ] as const) {
    test(`the page is live as soon as there is another: ${what}`, async ({ lab }) => {
      test.setTimeout(5 * MINUTE);
      const behind: number[] = [];
      const without: number[] = [];
      for (let round = 0; round < ROUNDS; round++) {
        const { leader, term, nodes } = await cluster();
        await lab.open((await leaderAndFollower()).follower);
        // A page that is open, not one that still loads.
        await expect(lab.page.getByTestId('count')).toHaveText(/^10\D?002\b/);
        await lab.page.waitForLoadState('networkidle');
        await lab.link.evaluate((link, term) => {
          const look = () => {
            const now = Number(/leads, term (\d+)/.exec(link.textContent ?? '')?.[1] ?? 0);
            if (now > term && !('liveAt' in globalThis)) Object.assign(globalThis, { liveAt: Date.now() });
          };
          new MutationObserver(look).observe(link, { characterData: true, childList: true, subtree: true });
        }, Number(term));
        const others = nodes.filter(({ name }) => name !== leader).map(({ http }) => http);
        const began = Date.now();
        await tell(verb, leader);
        const electedAt = await elected(others, Number(term));
        const live = await lab.page.waitForFunction(() => (globalThis as unknown as { liveAt?: number }).liveAt);
        const liveAt = (await live.jsonValue()) as number;
        behind.push(Math.max(0, liveAt - electedAt));
        without.push(liveAt - began);
        await restore();
      }
      keep({ what: `the leader is ${what}: until the page paints its successor's values`, unit: 'ms', values: without });
      hold({ what: `the same, from the end of the election`, unit: 'ms', values: behind, budget: 300 });
    });
  }
});

/** When one of these nodes says that it leads, in a later term. */
async function elected(urls: readonly string[], term: number): Promise<number> {
  const end = Date.now() + 10_000;
  while (Date.now() < end) {
    for (const url of urls) {
      const told = (await (await fetch(`${url}/api/v1/cluster`)).json()) as { leader: string; term: string; answeredBy: string };
      if (Number(told.term) > term && told.leader !== '' && told.leader === told.answeredBy) return Date.now();
    }
  }
  throw new Error('nobody was elected');
}

/** By how much `y` grows with each of `x`, by least squares. */
function slope(points: readonly (readonly [x: number, y: number])[]): number {
  const mean = (of: (point: readonly [number, number]) => number) => points.reduce((sum, point) => sum + of(point), 0) / points.length;
  const [x, y] = [mean(([x]) => x), mean(([, y]) => y)];
  return mean((point) => (point[0] - x) * (point[1] - y)) / mean((point) => (point[0] - x) ** 2);
}

test('a page that stays open takes no more memory', async ({ lab, context }) => {
  test.setTimeout((MINUTES + 3) * MINUTE);
  await lab.open(NODE, `tags?of=${TREND}`);
  const session = await context.newCDPSession(lab.page);
  await lab.page.waitForTimeout(MINUTE);
  const began = Date.now();
  const points: [hours: number, megabytes: number][] = [];
  while (Date.now() - began < MINUTES * MINUTE) {
    await session.send('HeapProfiler.collectGarbage');
    const { usedSize } = await session.send('Runtime.getHeapUsage');
    points.push([(Date.now() - began) / 3_600_000, usedSize / 1e6]);
    await lab.page.waitForTimeout(10_000);
  }
  keep({ what: 'its heap after each collection', unit: 'MB', values: points.map(([, megabytes]) => megabytes) });
  hold({ what: `a page that is left open for ${MINUTES} min: growth of its heap`, unit: 'MB/h', values: [slope(points)], budget: 5 });
});
