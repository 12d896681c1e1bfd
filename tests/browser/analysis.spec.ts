// Analysis, on a site with authentication: one period for a screen, the zoom of a value axis, X–Y
// plots, the standard deviation, and the logbook's days and restores.

import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { violations } from './axe';
import { expect, type LabPage, test } from './lab-page';
import { cluster, getJson, inject, nodeUrls, post, restore, WRITABLE_TAG } from './nodes';
import { labkeeper, logIn, siteWithUsers } from './users';

test.use(siteWithUsers());

const [NODE = ''] = nodeUrls();
const [COLD_HEAD, SHIELD] = ['cryo/cryostat-1/cold_head', 'cryo/cryostat-1/shield'];
const TURBO = 'vacuum/stand-1/turbo_speed';
const [HOUR_MS, DAY_MS] = [3_600_000, 86_400_000];
/** The start of an imported hour. */
const START = (Math.floor(Date.now() / HOUR_MS) - 5) * HOUR_MS;
const iso = (ms: number) => new Date(ms).toISOString();
const HOUR = `from=${iso(START)}&to=${iso(START + HOUR_MS)}`;

const button = (lab: LabPage, name: string) => lab.page.getByRole('button', { name, exact: true });
const deviationOf = (lab: LabPage, name: string) =>
  lab.page.getByRole('row').filter({ hasText: name }).getByRole('cell').nth(3);

test.beforeAll(async () => {
  // The cold head alternates between 2 and 6 K. Every mean of the curve is 4 K, but the standard
  // deviation is 2 K. The shield has 40 K while the cold head has 2 K, and otherwise 41 K.
  const rows = Array.from(
    { length: 3_601 },
    (_, s) => `${START + s * 1_000},${s % 2 ? '6,41' : '2,40'}`,
  );
  const folder = await mkdtemp(join(tmpdir(), 'labkeeper-samples-'));
  await writeFile(
    join(folder, 'hour.csv'),
    [`time,${COLD_HEAD} [K],${SHIELD} [K]`, ...rows].join('\n'),
  );
  await labkeeper('history', 'import', join(folder, 'hour.csv'));
  await rm(folder, { recursive: true });
});

test('a viewer gets the standard deviation of all samples, zooms a value axis, and plots one tag against another', async ({
  lab,
}) => {
  const { page } = lab;
  await logIn(lab, 'vera', `trends?of=${COLD_HEAD},${SHIELD},cryo/cryostat-1/missing&${HOUR}`);
  await expect(deviationOf(lab, 'Cold head')).toHaveText('2.00 K');
  await expect(deviationOf(lab, 'Shield')).toHaveText('0.500 K');
  await expect(page.getByRole('region', { name: 'Curves' })).toContainText(
    'is not a tag of this site',
  );

  const axis = page.getByRole('slider', { name: 'Range of Cold head' });
  await expect(axis).toHaveAttribute('aria-valuetext', '2 to 6 K');
  const { x, y, width, height } = (await axis.boundingBox())!;
  await page.mouse.move(x + width / 2, y + height / 4);
  await page.mouse.down();
  await page.mouse.move(x + width / 2, y + height / 2, { steps: 2 });
  await page.mouse.up();
  const ends = async () =>
    (await axis.getAttribute('aria-valuetext'))?.split(' to ').map(Number.parseFloat);
  await expect.poll(ends).toEqual([expect.closeTo(4, 1), expect.closeTo(5, 1)]);
  await expect(page).toHaveURL(/cold_head:[34][.\d]*\.\.[45]/);
  await page.keyboard.press('-');
  await expect.poll(ends).toEqual([expect.closeTo(3.5, 0.8), expect.closeTo(5.5, 0.8)]);
  await button(lab, 'Fit to data').click();
  await expect.poll(ends).toEqual([2, 6]);

  await button(lab, 'X–Y').click();
  const plot = page.getByRole('img', {
    name: /^Shield, K \(40 to 41\) against Cold head, K \(2 to 6\): 3600 points/,
  });
  const box = (await plot.boundingBox())!;
  await plot.hover({ position: { x: box.width - 5, y: 5 } });
  await expect(page.getByRole('figure').first()).toContainText(
    'Shield of cryostat-1: 41.00 at 6.000',
  );
  expect(await violations(lab)).toEqual([]);
  await page.getByLabel('Horizontal axis').selectOption(SHIELD);
  await expect(page.getByRole('img', { name: /^Cold head, K .* against Shield, K/ })).toBeVisible();

  // Over a week, the plot has only means and says so. The standard deviation still comes from the
  // samples.
  await lab.open(
    NODE,
    `trends?tab=xy&of=${COLD_HEAD},${SHIELD}&from=${iso(START - 7 * DAY_MS)}&to=${iso(START + HOUR_MS)}`,
  );
  await deviationOf(lab, 'Cold head').getByRole('button', { name: 'Calculate' }).click();
  await expect(deviationOf(lab, 'Cold head')).toHaveText('2.00 K');
  await lab.open(NODE, `trends?tab=xy&of=${COLD_HEAD},${SHIELD}&window=1+d`);
  await expect(page.getByText(/^The points are means over \d+/)).toBeVisible();

  const anonymous = await fetch(`${NODE}/api/v1/history?selector=${COLD_HEAD}&format=summary`);
  expect(anonymous.status).toBe(401);
});

test('the logbook filters by day, and shows each restore as one entry with the rows that the user may see', async ({
  lab,
}) => {
  const { page } = lab;
  const entries = page.locator('li[data-kind]');
  const earlier = Date.now() - 3 * DAY_MS;
  await post('logbook/add', { content: { text: 'an old note', atUnixMs: earlier } });
  for (const offset of [0, 1]) {
    const rows = [WRITABLE_TAG, TURBO].map((tag) => ({ tag, value: { number: 21 + offset } }));
    await post('presets/save', { name: 'night', preset: { rows } });
    await labkeeper('preset', 'restore', 'night', '--yes', '--reason', '<b>evening</b>');
  }
  const { entries: commands } = await getJson<{ entries: unknown[] }>(
    '/api/v1/logbook?kinds=command',
  );
  expect(commands, 'the API still lists each command').toHaveLength(4);

  await logIn(lab, 'ada', 'logbook');
  await expect(entries).toContainText([
    /Restore.*preset night: <b>evening<\/b>\s+2 setpoints/s,
    /Restore.*2 setpoints/s,
    'an old note',
  ]);
  await expect(entries).toHaveCount(3);
  await entries.first().getByText('2 setpoints').click();
  await expect(entries.first().getByText(TURBO)).toBeVisible();
  expect(await violations(lab)).toEqual([]);

  const day = (ms: number) => iso(ms).slice(0, 10);
  await button(lab, 'Filter and export').click();
  await page.getByLabel('To', { exact: true }).fill(day(earlier));
  await expect(entries).toHaveText([/an old note/]);
  await page.getByLabel('From', { exact: true }).fill(day(earlier + DAY_MS));
  await expect(page.getByRole('main').getByRole('alert')).toHaveText(
    'The first day must not be after the last day.',
  );
  await page.getByLabel('To', { exact: true }).fill('');
  await expect(entries).toContainText(['Restore', 'Restore']);
  await expect(entries).toHaveCount(2);

  await page.getByRole('button', { name: /^ada/ }).click();
  await button(lab, 'Log out').click();
  await logIn(lab, 'olga', 'logbook?tab=command');
  await expect(entries).toContainText([/1 setpoint\b/, /1 setpoint\b/]);
  await expect(page.getByRole('main')).not.toContainText(TURBO);
});

// This test is the last one. If the leader owns a dangerous tag, the takeover adds that tag's hold
// to the logbook.
test('all plots of a screen show one period, also after the leader has died', async ({ lab }) => {
  const { page } = lab;
  const cards = [
    { type: 'trend', width: 2, windowS: 60, traces: [{ tag: COLD_HEAD }] },
    { type: 'trend', width: 2, windowS: 600, traces: [{ tag: SHIELD }] },
    { type: 'value', width: 1, tag: SHIELD },
  ];
  await post('screens/save', {
    name: 'cold',
    screen: { title: 'Cold', cards },
    id: crypto.randomUUID(),
  });
  await logIn(lab, 'vera', 'screens/cold');
  await expect(button(lab, 'Edit')).toBeDisabled();
  const plots = page.getByTestId('trend-card');
  await expect(plots).toContainText(['The last minute', 'The last 10 minutes']);
  await page.getByLabel('Time range').selectOption('1 h');
  await expect(plots).toContainText(['The last hour', 'The last hour']);
  await expect(page.getByRole('img', { name: /^The last 1 h: / })).toBeVisible();

  await page.getByLabel('Time range').selectOption({ label: 'Custom …' });
  await page.getByLabel('To', { exact: true }).fill(iso(START + 101_000).slice(0, 19));
  await expect(page.getByRole('dialog').getByRole('alert')).toHaveText(
    'The start must be before the end.',
  );
  await page.getByLabel('From', { exact: true }).fill(iso(START + 1_000).slice(0, 19));
  try {
    await inject('fail', (await cluster()).leader);
    await button(lab, 'Apply').click();
    await expect(plots.first().getByRole('img')).toHaveAccessibleName(/from 2.000 to 6.000/);
    await expect(plots.last().getByRole('img')).toHaveAccessibleName(/from 40.00 to 41.00/);
    await expect(page.getByRole('img', { name: 'Zoomed: 40.00 to 41.00' })).toBeVisible();
  } finally {
    await restore();
  }

  // A zoom in one card moves the other.
  const endOfSecond = () =>
    plots.last().getByRole('slider', { name: 'Cursor' }).getAttribute('aria-valuetext');
  await plots.first().getByRole('slider', { name: 'Cursor' }).press('+');
  await expect.poll(endOfSecond).toContain(iso(START + 76_000).slice(11, 19));
  await button(lab, 'Resume live').click();
  await expect(plots).toContainText(['The last hour', 'The last hour']);
});
