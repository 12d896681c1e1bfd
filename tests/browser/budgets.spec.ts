// Performance budgets of the web UI, on three real nodes with 10,000 tags that all change ten times
// a second. `make budgets` runs this with optimised nodes, prints the results, and fails if a
// budget is exceeded.

import type { Browser, BrowserContext, CDPSession, Page } from '@playwright/test';
import { type Measurement, record } from './results';
import { expect, test } from './lab-page';
import { getJson, cluster, leaderAndFollower, nodeUrls, post, restore, inject } from './nodes';

const [NODE = ''] = nodeUrls();
/** The tag that is recorded, so that it has a history to plot. */
const RECORDED_TAG = 'north/rack-north/recorded';
const TAG_COUNT = 10_000;
const MINUTE = 60_000;
const MINUTES = Number(process.env['LABKEEPER_MINUTES'] ?? 10);
/** Number of repetitions. The worst result counts. */
const ROUNDS = 5;
/**
 * Slow links, with the time allowed for loading all tags, in ms. The slower one cannot carry all
 * changes.
 */
const LINKS = [
  { mbit: 4, allMs: 10_000, isSaturated: false },
  { mbit: 0.6, allMs: 60_000, isSaturated: true },
];

/** Records a result, and fails if it exceeds its budget. */
function checkBudget(result: Required<Measurement>): void {
  record(result);
  expect(Math.max(...result.values), result.label).toBeLessThanOrEqual(result.budget);
}

/** Records when the first value is painted, in ms since navigation. */
const trackFirstValue = (page: Page) =>
  page.addInitScript(() => {
    const poll = () => {
      if (/\d/.test(document.querySelector('[data-testid=value]')?.textContent ?? ''))
        Object.assign(globalThis, { first: performance.now() });
      else requestAnimationFrame(poll);
    };
    requestAnimationFrame(poll);
  });
const firstValueTime = (page: Page) =>
  page
    .waitForFunction(() => (globalThis as unknown as { first?: number }).first)
    .then((first) => first.jsonValue() as Promise<number>);

/** Loads a page several times, and returns the times until its first value. */
async function firstValueTimes(browser: Browser, at: string): Promise<number[]> {
  const values: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    // A new context has neither cached code nor saved nodes.
    const context = await browser.newContext();
    const page = await context.newPage();
    await trackFirstValue(page);
    await page.goto(`${nodeUrls()[round % 3]}/${at}`);
    values.push(await firstValueTime(page));
    await context.close();
  }
  return values;
}

test('the first value appears quickly', async ({ browser }) => {
  test.setTimeout(2 * MINUTE);
  const values = await firstValueTimes(browser, 'tags');
  checkBudget({
    label: 'page load: time to the first live value',
    unit: 'ms',
    values,
    budget: 1_500,
  });
});

test('with ten thousand tags, only visible rows are rendered and any tag can be found', async ({
  lab,
}) => {
  await lab.open(NODE);
  await expect(lab.page.getByTestId('count')).toHaveText(/^10\D?002\b/);
  const rowCount = () => lab.rows.count();
  const counts = [await rowCount()];
  await lab.rows.first().click();
  for (const key of ['PageDown', 'PageDown', 'End', 'PageUp', 'Home']) {
    await lab.page.keyboard.press(key);
    await expect(lab.page.locator('[data-row][aria-selected=true]')).toBeInViewport();
    counts.push(await rowCount());
  }
  checkBudget({ label: 'rendered rows while scrolling', unit: '', values: counts, budget: 60 });
  const delays: number[] = [];
  for (const tag of ['value-0007', 'value-1234', 'value-2999']) {
    await lab.page.getByLabel('Filter').fill('');
    const began = Date.now();
    await lab.filter(`south/*/${tag}`);
    await expect(lab.rows).toHaveCount(1);
    delays.push(Date.now() - began);
  }
  checkBudget({
    label: 'search among 10,000 tags: time to the result',
    unit: 'ms',
    values: delays,
    budget: 500,
  });
});

/** Returns the CPU time of the browser's renderers and of all its processes, in s. */
async function cpuTime(browser: CDPSession): Promise<{ pages: number; all: number }> {
  const { processInfo } = await browser.send('SystemInfo.getProcessInfo');
  const sum = (of: typeof processInfo) => of.reduce((total, { cpuTime }) => total + cpuTime, 0);
  return {
    pages: sum(processInfo.filter(({ type }) => type === 'renderer')),
    all: sum(processInfo),
  };
}

/** Measures the CPU use of an open page, and fails if it exceeds a quarter of a core. */
async function checkCpu(browser: Browser, page: Page, subject: string): Promise<void> {
  const session = await browser.newBrowserCDPSession();
  // Wait for one-time work, such as compilation, to finish.
  await page.waitForTimeout(10_000);
  const [rendererPercent, browserPercent]: number[][] = [[], []];
  for (let round = 0; round < ROUNDS; round++) {
    const [before, began] = [await cpuTime(session), Date.now()];
    await page.waitForTimeout(8_000);
    const [after, seconds] = [await cpuTime(session), (Date.now() - began) / 1_000];
    rendererPercent!.push((100 * (after.pages - before.pages)) / seconds);
    browserPercent!.push((100 * (after.all - before.all)) / seconds);
  }
  record({
    label: 'the same, for the whole browser, without a GPU',
    unit: '% of a core',
    values: browserPercent!,
  });
  checkBudget({
    label: `${subject}: renderer CPU`,
    unit: '% of a core',
    values: rendererPercent!,
    budget: 25,
  });
}

test('ten thousand tags that all change, with a trend, take a quarter of a core', async ({
  lab,
  browser,
}) => {
  test.setTimeout(2 * MINUTE);
  await lab.open(NODE, `tags?of=${RECORDED_TAG}`);
  await expect(lab.page.getByTestId('trend').getByRole('img')).toBeVisible();
  await checkCpu(browser, lab.page, '10,000 tags at 10 Hz with a trend');
});

for (const { mbit, allMs, isSaturated } of LINKS)
  test(`a slow link shows the latest values: ${mbit} Mbit/s`, async ({ lab, context }) => {
    test.setTimeout(2 * MINUTE);
    const { leader } = await cluster();
    const memory = async () => Number(await inject('memory', leader)) / 1e6;
    const before = await memory();
    const session = await context.newCDPSession(lab.page);
    await session.send('Network.enable');
    // The latency of 20 ms is typical of a link to another town.
    const bytesPerSecond = mbit * 125_000;
    await session.send('Network.emulateNetworkConditions', {
      offline: false,
      latency: 20,
      downloadThroughput: bytesPerSecond,
      uploadThroughput: bytesPerSecond,
    });
    await trackFirstValue(lab.page);
    await lab.page.goto(`${NODE}/tags`);
    const first = await firstValueTime(lab.page);
    await expect(lab.page.getByTestId('count')).toHaveText(/^10\D?002\b/, { timeout: allMs });
    const all = await lab.page.evaluate(() => performance.now());
    const shown = lab.rows.first().getByTestId('value');
    const tag = await lab.rows.first().getAttribute('data-row');
    const numberIn = (text: string | null) => Number(text?.replace(/\D/g, ''));
    const lags: number[] = [];
    for (let round = 0; round < 20; round++) {
      await lab.page.waitForTimeout(1_000);
      const shownValue = numberIn(await shown.textContent());
      const { tags } = await getJson<{ tags: { sample: { value: { unsigned: string } } }[] }>(
        `/api/v1/tags?selector=${tag}`,
      );
      // The register increases by one every 10 ms.
      lags.push((Number(tags[0]?.sample.value.unsigned) - shownValue) * 10);
      await expect(lab.link, 'a slow link must not count as a dead leader').toContainText('leads');
    }
    if (isSaturated) await expect(lab.link).toContainText('slow link');
    record({
      label: `page load over ${mbit} Mbit/s: time to the first live value`,
      unit: 'ms',
      values: [first],
    });
    checkBudget({
      label: 'the same: time to load all 10,000 tags',
      unit: 'ms',
      values: [all],
      budget: allMs,
    });
    checkBudget({
      label: 'the same: age of values that change at 10 Hz',
      unit: 'ms',
      values: lags,
      budget: 3_000,
    });
    checkBudget({
      label: 'the same: additional memory on the leader',
      unit: 'MB',
      values: [(await memory()) - before],
      budget: 20,
    });
  });

// These tests follow those of slow links, because their import of history changes the leader's
// memory use.
test.describe('a screen with 20 cards, of which 8 are trends of 24 hours', () => {
  const SCREEN = 'screens/large';
  const DAY_S = 86_400;

  /**
   * Imports a sample of each tag for every ten seconds of the day that ended an hour ago, before
   * the nodes began to record.
   */
  async function importDay(tags: readonly string[]): Promise<void> {
    const end = Date.now() - 60 * MINUTE;
    const rows = Array.from({ length: DAY_S / 10 }, (_, i) => {
      const value = Math.round(20_000 + 10_000 * Math.sin(i / 300) + 1_000 * Math.sin(i));
      return [end - DAY_S * 1_000 + i * 10_000, ...tags.map(() => value)].join();
    });
    const response = await fetch(`${NODE}/api/v1/history?actor=test`, {
      method: 'POST',
      body: [['time', ...tags].join(), ...rows].join('\n'),
    });
    expect(response.ok, await response.text()).toBe(true);
  }

  test.beforeAll(async () => {
    test.setTimeout(2 * MINUTE);
    const racks = ['north', 'middle', 'south'].map((segment) => `${segment}/rack-${segment}`);
    await importDay(racks.map((rack) => `${rack}/recorded`));
    const recorded = (i: number) => `${racks[i % racks.length]}/recorded`;
    const trends = Array.from({ length: 8 }, (_, i) => ({
      type: 'trend',
      width: 1,
      windowS: DAY_S,
      traces: [{ tag: recorded(i) }],
    }));
    const values = Array.from({ length: 8 }, (_, i) => ({ type: 'value', tag: recorded(i) }));
    const tables = racks.map((rack) => ({ type: 'table', tags: [`${rack}/value-000?`] }));
    const cards = [...values, ...trends, ...tables, { type: 'alarms' }];
    // A worker that restarts after a failed test finds the screen saved.
    const { screens = [] } = await getJson<{ screens?: unknown[] }>('/api/v1/screens');
    if (screens.length === 0)
      await post('screens/save', { name: 'large', screen: { cards }, id: crypto.randomUUID() });
  });

  test('shows its first value quickly', async ({ browser }) => {
    test.setTimeout(2 * MINUTE);
    const values = await firstValueTimes(browser, SCREEN);
    checkBudget({
      label: 'a screen with 20 cards: time to the first live value',
      unit: 'ms',
      values,
      budget: 1_500,
    });
  });

  test('takes a quarter of a core', async ({ lab, browser }) => {
    test.setTimeout(2 * MINUTE);
    // Every card is in view.
    await lab.page.setViewportSize({ width: 1920, height: 1600 });
    await lab.open(NODE, SCREEN);
    await expect(lab.page.getByTestId('trend-card').locator('canvas')).toHaveCount(8);
    await checkCpu(browser, lab.page, 'a screen with 20 cards and 8 trends of 24 hours');
  });

  test('does not grow in memory', async ({ lab, context }) => {
    test.setTimeout((MINUTES + 3) * MINUTE);
    await lab.open(NODE, SCREEN);
    await checkHeap(context, lab.page, 'a screen with 20 cards');
  });
});

test.describe('a lost leader', () => {
  test.use({ expectsNodeFailures: true });
  test.afterEach(restore);

  for (const [verb, label] of [
    ['fail', 'killed'],
    ['freeze', 'frozen'],
  ] as const) {
    test(`the UI is live as soon as there is a new leader: ${label}`, async ({ lab }) => {
      test.setTimeout(5 * MINUTE);
      const delaysAfterElection: number[] = [];
      const outages: number[] = [];
      for (let round = 0; round < ROUNDS; round++) {
        const { leader, term, nodes } = await cluster();
        await lab.open((await leaderAndFollower()).follower);
        // Wait until the page has finished loading.
        await expect(lab.page.getByTestId('count')).toHaveText(/^10\D?002\b/);
        await lab.page.waitForLoadState('networkidle');
        await lab.link.evaluate((link, term) => {
          const poll = () => {
            const now = Number(/leads, term (\d+)/.exec(link.textContent ?? '')?.[1] ?? 0);
            if (now > term && !('liveAt' in globalThis))
              Object.assign(globalThis, { liveAt: Date.now() });
          };
          new MutationObserver(poll).observe(link, {
            characterData: true,
            childList: true,
            subtree: true,
          });
        }, Number(term));
        const others = nodes.filter(({ name }) => name !== leader).map(({ http }) => http);
        const began = Date.now();
        await inject(verb, leader);
        const electedAt = await waitForElection(others, Number(term));
        const live = await lab.page.waitForFunction(
          () => (globalThis as unknown as { liveAt?: number }).liveAt,
        );
        const liveAt = (await live.jsonValue()) as number;
        delaysAfterElection.push(Math.max(0, liveAt - electedAt));
        outages.push(liveAt - began);
        await restore();
      }
      record({
        label: `the leader is ${label}: time until the UI shows its successor's values`,
        unit: 'ms',
        values: outages,
      });
      checkBudget({
        label: `the same, from the end of the election`,
        unit: 'ms',
        values: delaysAfterElection,
        budget: 300,
      });
    });
  }
});

/** Returns the time at which one of these nodes reports that it leads in a later term. */
async function waitForElection(urls: readonly string[], term: number): Promise<number> {
  const end = Date.now() + 10_000;
  while (Date.now() < end) {
    for (const url of urls) {
      const status = (await (await fetch(`${url}/api/v1/cluster`)).json()) as {
        leader: string;
        term: string;
        answeredBy: string;
      };
      if (Number(status.term) > term && status.leader !== '' && status.leader === status.answeredBy)
        return Date.now();
    }
  }
  throw new Error('no leader was elected');
}

/** Returns the least-squares slope of `y` over `x`. */
function slope(points: readonly (readonly [x: number, y: number])[]): number {
  const mean = (of: (point: readonly [number, number]) => number) =>
    points.reduce((sum, point) => sum + of(point), 0) / points.length;
  const [x, y] = [mean(([x]) => x), mean(([, y]) => y)];
  return mean((point) => (point[0] - x) * (point[1] - y)) / mean((point) => (point[0] - x) ** 2);
}

/** Keeps a page open for `MINUTES`, and fails if its heap grows. */
async function checkHeap(context: BrowserContext, page: Page, subject: string): Promise<void> {
  const session = await context.newCDPSession(page);
  await page.waitForTimeout(MINUTE);
  const began = Date.now();
  const points: [hours: number, megabytes: number][] = [];
  while (Date.now() - began < MINUTES * MINUTE) {
    await session.send('HeapProfiler.collectGarbage');
    const { usedSize } = await session.send('Runtime.getHeapUsage');
    points.push([(Date.now() - began) / 3_600_000, usedSize / 1e6]);
    await page.waitForTimeout(10_000);
  }
  record({
    label: 'heap size after each garbage collection',
    unit: 'MB',
    values: points.map(([, megabytes]) => megabytes),
  });
  checkBudget({
    label: `heap growth of ${subject} that is open for ${MINUTES} min`,
    unit: 'MB/h',
    values: [slope(points)],
    budget: 5,
  });
}

test('memory does not grow while the page stays open', async ({ lab, context }) => {
  test.setTimeout((MINUTES + 3) * MINUTE);
  await lab.open(NODE, `tags?of=${RECORDED_TAG}`);
  await checkHeap(context, lab.page, 'a page');
});
