// The UI marks stale values, and skips old updates after a suspended tab or a stalled connection.

import { expect, type LabPage, test } from './lab-page';
import { getJson, isLong, isMock, leaderAndFollower, nodeUrls, inject } from './nodes';
import { timeBound, WAIT_MS } from './timing';

const [NODE = ''] = nodeUrls();
const FLOW = 'cryo/chiller-1/flow';
const COMPUTED = 'gas/totals/cooling_water';
const RUNNING = 'cryo/chiller-1/running_time';

/** A cell's text, and when it appeared by the page's clock, in ms. */
interface Shown {
  text: string | null;
  at: number;
}

/** Returns the chiller's running time from the API, in s. */
async function runningTime(): Promise<number> {
  const { tags } = await getJson<{ tags: { sample: { value: { unsigned: string } } }[] }>(
    `/api/v1/tags?selector=${RUNNING}`,
  );
  return Number(tags[0]?.sample.value.unsigned);
}
/** Parses a number with thousands separators. */
const numberIn = (text: string | null) => Number(text?.replace(/\D/g, ''));
const age = async (lab: LabPage) =>
  Number.parseFloat((await lab.cell(FLOW, 'age').textContent()) ?? '');

test('a device that stops responding is shown with its age, and so is its recovery', async ({
  lab,
}) => {
  await lab.open(NODE);
  await expect(lab.cell(FLOW, 'quality')).toHaveText('Good');
  await inject('silence', 'chiller-1');
  try {
    await expect(lab.cell(FLOW, 'value')).toHaveText('—', { timeout: timeBound(2_000) });
    await expect(lab.cell(FLOW, 'quality')).not.toHaveText('Good');
    await expect.poll(() => age(lab), { message: 'its age grows' }).toBeGreaterThan(2);
  } finally {
    await inject('wake', 'chiller-1');
  }
  await expect(lab.cell(FLOW, 'value')).toHaveText(/^\d/);
  await expect(lab.cell(FLOW, 'quality')).toHaveText('Good');
});

test('a computed tag shows its expression and a live value, and turns bad when its input goes silent', async ({
  lab,
}) => {
  test.skip(isMock, 'the mock has no computed tags');
  await lab.open(NODE, `tags?filter=totals&of=${COMPUTED}`);
  await expect(lab.panel.getByTestId('expression')).toHaveText(FLOW);
  const value = lab.panel.getByTestId('chosen-value');
  // The input settles at 15 l/min, and the tag is in l/h.
  const litresPerHour = /^[5-9]\d\d(\.|$)/;
  await expect(value).toHaveText(litresPerHour);
  await inject('silence', 'chiller-1');
  try {
    await expect(value).toHaveText('—');
    await expect(lab.panel).toContainText(`${FLOW} is bad:`);
  } finally {
    await inject('wake', 'chiller-1');
  }
  await expect(value).toHaveText(litresPerHour);
});

test('a suspended tab shows the current values without replaying old ones', async ({
  lab,
  context,
}) => {
  const sleepS = isLong ? 60 : 4;
  const browser = await context.newCDPSession(lab.page);
  const seconds = lab.cell(RUNNING, 'value');
  await lab.open(NODE);
  await lab.filter(RUNNING);
  await expect(seconds).toHaveText(/^\d/);
  await seconds.evaluate((cell) => {
    const shown: Shown[] = [];
    new MutationObserver(() =>
      shown.push({ text: cell.textContent, at: performance.now() }),
    ).observe(cell, {
      characterData: true,
      childList: true,
      subtree: true,
    });
    Object.assign(globalThis, { shown });
  });
  const before = await runningTime();
  await browser.send('Debugger.enable');
  await browser.send('Debugger.pause');
  await expect
    .poll(runningTime, { message: 'the lab keeps running', timeout: sleepS * 1_000 + WAIT_MS })
    .toBeGreaterThan(before + sleepS);
  const now = await runningTime();
  await browser.send('Debugger.resume');
  await expect.poll(async () => numberIn(await seconds.textContent())).toBeGreaterThanOrEqual(now);
  const shown = await lab.page.evaluate(() => (globalThis as unknown as { shown: Shown[] }).shown);
  // Queued messages may be painted, but in a burst and not at the lab's rate of one a second.
  const old = shown
    .filter(({ text }) => numberIn(text) > before + 1 && numberIn(text) < now)
    .map(({ at }) => at);
  expect(
    old.length > 0 ? Math.max(...old) - Math.min(...old) : 0,
    JSON.stringify(shown),
  ).toBeLessThan(timeBound(500));
  // A page that replayed them at the lab's rate would never catch up.
  await expect
    .poll(async () => (await runningTime()) - numberIn(await seconds.textContent()))
    .toBeLessThanOrEqual(1);
});

test('a page that acknowledges nothing gets only heartbeats, and then the latest values', async ({
  lab,
}) => {
  test.skip(isMock, 'the mock has no flow control');
  /** The first byte of a message identifies its kind. */
  const [ACK, HEARTBEAT] = [0x10, 0x22];
  const { leader } = await leaderAndFollower();
  const link = { isStuck: true, bytes: 0, consecutiveHeartbeats: 0, release: () => {} };
  await lab.page.routeWebSocket(`${leader.replace('http', 'ws')}/**`, (page) => {
    const node = page.connectToServer();
    page.onMessage((message) => {
      if (link.isStuck && message[0] === ACK) link.release = () => node.send(message);
      else node.send(message);
    });
    node.onMessage((message) => {
      link.bytes += message.length;
      link.consecutiveHeartbeats = message[0] === HEARTBEAT ? link.consecutiveHeartbeats + 1 : 0;
      page.send(message);
    });
  });
  await lab.open(leader);
  await expect.poll(() => link.consecutiveHeartbeats).toBeGreaterThan(10);
  expect(link.bytes).toBeLessThan(64_000);
  const now = await runningTime();
  link.isStuck = false;
  link.release();
  await lab.filter(RUNNING);
  await expect
    .poll(async () => numberIn(await lab.cell(RUNNING, 'value').textContent()))
    .toBeGreaterThanOrEqual(now);
});
