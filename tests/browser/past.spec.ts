// Replay: all pages show a past time, marked as such and read-only, with a way back to live data.

import { expect, test } from './lab-page';
import { isMock, nodeUrls, inject } from './nodes';

const [NODE = ''] = nodeUrls();
const CHILLER = 'cryo/chiller-1/temperature_setpoint';
const COLD_HEAD = 'cryo/cryostat-1/cold_head';
const WORST = `${COLD_HEAD}/too_warm`;

// The mock starts with this alarm, and other tests rely on it.
test.beforeAll(() => inject('raise', WORST));
test.afterAll(() => (isMock ? undefined : inject('clear', WORST)));

/** Returns the time `ms` ago, formatted for a URL. */
const ago = (ms: number) => `${new Date(Date.now() - ms).toISOString().slice(0, 19)}Z`;

/** Returns a tag's recorded value at a time, from the API's CSV export. */
async function valueAt(tag: string, moment: string): Promise<number> {
  const ms = Date.parse(moment);
  const csv = await (
    await fetch(`${NODE}/api/v1/history?selector=${tag}&from=${ms}&to=${ms + 1}&format=csv`)
  ).text();
  return Number(csv.trim().split('\n').at(-1)?.split(',')[2]);
}

test('every page shows the chosen time and is read-only', async ({ lab }) => {
  const { page } = lab;
  const moment = ago(20 * 60_000);
  const posted: string[] = [];
  page.on('request', (request) => request.method() === 'POST' && posted.push(request.url()));
  await lab.open(NODE, `tags?of=${CHILLER}&past=${moment}`);
  const strip = page.getByTestId('notice-past');
  await expect(strip).toContainText(`This is ${moment.slice(11, 19)}, not now.`);
  await expect(lab.cell(COLD_HEAD, 'value')).toHaveText(/^\d/);
  const shown = Number(await lab.cell(COLD_HEAD, 'value').textContent());
  expect(shown).toBeCloseTo(await valueAt(COLD_HEAD, moment), 1);
  await expect(lab.panel.getByTestId('chosen-value')).toHaveText(/^\d/);
  for (const title of await lab.pages()) {
    await lab.goTo(title);
    await expect(strip).toBeVisible();
    const buttons = page.locator('main').getByRole('button', {
      name: /^(Acknowledge|Set|On|Off|Call|Run|Confirm|Shelve|Take control|Drain|Restart)\b/,
    });
    await expect(buttons, title).toHaveCount(0);
  }
  await lab.goTo('Overview');
  await expect(page.getByRole('region', { name: 'Segment cryo' })).toContainText(/\d K/);
  // The alarm was raised later, so the banner must not show it. Only the live alarm line does.
  await expect(page.getByRole('region', { name: 'Site status' })).not.toContainText(
    'Cold head is too warm',
  );
  await page.keyboard.press('n');
  await expect(strip).toHaveCount(0);
  await expect(page.getByRole('region', { name: 'Site status' })).toContainText(
    'Cold head is too warm',
  );
  expect(posted).toEqual([]);
});

test('a replay time can be chosen in a trend, at an alarm, or by typing', async ({ lab }) => {
  const { page } = lab;
  const strip = page.getByTestId('notice-past');
  await lab.open(NODE, `trends?of=${COLD_HEAD}`);
  await page.getByRole('slider', { name: 'Cursor' }).click({ position: { x: 200, y: 60 } });
  await page.getByRole('button', { name: /^Replay \d\d:\d\d:\d\d on all pages/ }).click();
  await expect(strip).toBeVisible();
  await strip.getByRole('button', { name: 'Back to now' }).click();
  await expect(strip).toHaveCount(0);

  await lab.open(NODE, `alarms?of=${WORST}`);
  const began = page.getByTitle('See all pages as they were then');
  const time = (await began.textContent()) as string;
  await began.click();
  await expect(strip).toContainText(/This is \d\d:\d\d:\d\d/);
  await expect(page.locator(`[data-alarm="${WORST}"]`)).toContainText(time);

  await page.keyboard.press('r');
  const moment = ago(10 * 60_000);
  // The field drops zero seconds, and Playwright refuses a value that the field changes.
  await page.getByLabel('See all pages as they were at').fill(moment.replace(/(:00)?Z$/, ''));
  await page.keyboard.press('Enter');
  await expect(strip).toContainText(moment.slice(11, 19));
});
