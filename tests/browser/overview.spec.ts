// The overview shows the worst alarm, its guidance, and the owners of the devices.

import type { Locator } from '@playwright/test';
import { expect, type LabPage, test } from './lab-page';
import {
  clearAlarms,
  cluster,
  isMock,
  nodeUrls,
  restore,
  inject,
  setpointAt,
  withSite,
  WRITABLE_TAG,
} from './nodes';

const [NODE = ''] = nodeUrls();
const WORST = 'cryo/cryostat-1/cold_head/too_warm';

const statusBanner = (lab: LabPage): Locator =>
  lab.page.getByRole('region', { name: 'Site status' });

interface Alarm {
  alarm: string;
  active?: boolean;
  acknowledged?: boolean;
  comments?: { text: string }[];
}

/** Returns the numbers, signs and states that overflow their cell or their card. */
function truncatedValues(lab: LabPage): Promise<string[]> {
  return lab.page.evaluate(() =>
    [
      ...document.querySelectorAll(
        'main .figure, main .unit, main .why, main .limit, main .since, main .driver',
      ),
    ].flatMap((cell) => {
      const range = document.createRange();
      range.selectNodeContents(cell);
      const [text, box, card] = [range, cell, cell.closest('.card') as Element].map((each) =>
        each.getBoundingClientRect(),
      );
      if (!text || !box || !card || text.width === 0) return [];
      const fits =
        text.left >= Math.max(box.left, card.left) - 1 &&
        text.right <= Math.min(box.right, card.right) + 1;
      return fits ? [] : [`${cell.className}: ${cell.textContent}`];
    }),
  );
}

/** Takes or releases control of the magnet as the user ben. */
const control = (action: 'take' | 'give') =>
  fetch(`${NODE}/api/v1/control/${action}`, {
    method: 'POST',
    body: JSON.stringify({ scope: 'device/magnet-1', actor: 'ben' }),
  });
const fetchWorstAlarm = async () => {
  const { alarms } = (await (await fetch(`${NODE}/api/v1/alarms?all=true`)).json()) as {
    alarms: Alarm[];
  };
  return alarms.find(({ alarm }) => alarm === WORST);
};

// The mock starts with this alarm, and other tests rely on it.
test.afterAll(() => (isMock ? undefined : inject('clear', WORST)));

test('Confirm keeps its place when an alarm is raised on a narrow screen', async ({ lab }) => {
  test.skip(isMock, 'it changes the site configuration');
  test.slow();
  const confirm = lab.panel.getByRole('button', { name: /^Confirm/ });
  const places = () =>
    Promise.all([confirm.boundingBox(), lab.page.getByRole('main').boundingBox()]);
  await withSite(
    (site) => (site.phoneWrites = true),
    async () => {
      for (const [at, width, alarm] of [
        ['tags', 390, 'magnet/magnet-1/helium_level/low'],
        ['tags', 600, 'cryo/cryostat-1/shield/range'],
        ['overview', 600, 'gas/gas-1/oxygen/range'],
        ['overview', 1000, 'cryo/cryostat-1/cold_head/too_cold'],
      ] as const) {
        await clearAlarms();
        await lab.page.setViewportSize({ width, height: 720 });
        await lab.open(NODE, `${at}?of=${WRITABLE_TAG}`);
        await lab.panel.getByRole('button', { name: /^Set/ }).click();
        await lab.panel.getByLabel('New value').fill(String(await setpointAt(0.6)));
        await lab.panel.getByRole('button', { name: 'Review' }).click();
        const before = await places();
        await inject('raise', alarm);
        await expect(lab.page.getByRole('button', { name: 'Acknowledge' }).first()).toBeVisible();
        expect(await places(), `${at} at ${width}`).toEqual(before);
        await inject('clear', alarm);
      }
    },
  );
  await clearAlarms();
});

test('a first-time user finds the worst alarm and acknowledges it with a comment', async ({
  lab,
}) => {
  // Raise it again, because an earlier run has acknowledged it.
  await inject('clear', WORST);
  await expect.poll(async () => (await fetchWorstAlarm())?.active ?? false).toBe(false);
  await inject('raise', WORST);
  await expect.poll(async () => (await fetchWorstAlarm())?.active ?? false).toBe(true);
  await lab.open(NODE, '');
  const banner = statusBanner(lab);
  await expect(banner.getByRole('heading')).toContainText(
    /Cold head is too warm: 5\.\d+\sK, above 5\sK, for /,
  );
  await expect(banner).toContainText('Ramp magnet-1 to zero');
  const { segments } = await cluster();
  const { owner } = segments.find(({ name }) => name === 'cryo')!;
  await expect(banner).toContainText(new RegExp(`cryostat-1 .*are owned by ${owner}\\.`));
  await control('take');
  await expect(banner).toContainText('ben has control of magnet-1.');
  await control('give');
  await banner.getByLabel('Action taken').fill('magnet ramps down');
  await banner.getByLabel('Done by').pressSequentially('cleo');
  await banner.getByRole('button', { name: 'Acknowledge' }).click();
  await expect(banner).toContainText(/cleo acknowledged it at \d\d:\d\d: “magnet ramps down”/);
  await expect(banner.getByRole('button', { name: 'Acknowledge' })).toHaveCount(0);
  await expect
    .poll(fetchWorstAlarm)
    .toMatchObject({ acknowledged: true, comments: [{ text: 'magnet ramps down' }] });
});

test('every value on the overview fits at any width', async ({ lab }) => {
  await lab.open(NODE, '');
  const cards = lab.page.getByRole('region', { name: /^Segment / });
  for (const width of [1280, 800, 360]) {
    await lab.page.setViewportSize({ width, height: 720 });
    await expect(cards).toHaveCount(6);
    await expect(cards.getByText(/^−1\d\d\.\d/).first()).toBeVisible();
    await expect(cards.getByRole('img', { name: /the last 10 min: .* to / })).toHaveCount(6);
    expect(await truncatedValues(lab), `at ${width}`).toEqual([]);
    const bottoms = await cards.evaluateAll((all) =>
      all.map((card) => card.getBoundingClientRect().bottom),
    );
    if (width === 1280)
      expect(Math.max(...bottoms), 'six segments need no scrolling').toBeLessThan(720);
  }
});

test('on a phone alarms come before segments, and nothing can be set', async ({ lab }) => {
  await lab.page.setViewportSize({ width: 360, height: 720 });
  await lab.open(NODE, '');
  const top = async (name: string) =>
    (await lab.page.getByRole('region', { name }).boundingBox())?.y ?? Number.NaN;
  await expect(lab.page.getByRole('region', { name: 'Segment cryo' })).toBeVisible();
  expect(await top('Active alarms')).toBeLessThan(await top('Segment cryo'));
  await lab.page.getByRole('link', { name: 'Current' }).click();
  await expect(
    lab.page.getByRole('region', { name: 'Segment magnet' }).getByTestId('trend'),
  ).toBeVisible();
  await expect(lab.panel).toHaveCount(0);
});

test('events since the last visit are summarized in a line and can be listed', async ({ lab }) => {
  const bookmark = { entry: isMock ? '1490' : '1', ms: Date.now() - 3 * 3_600_000 };
  await lab.page.addInitScript(
    (mark) => localStorage.setItem('labkeeper.shown', mark),
    JSON.stringify(bookmark),
  );
  await lab.open(NODE, '');
  const missed = lab.page.getByRole('region', { name: 'Since you left' });
  await expect(missed).toContainText(
    /Since you left at \d\d:\d\d: \d+ new alarms?, .*\w+ set \d+ values?/,
  );
  await missed.getByRole('button', { name: 'Show' }).click();
  // An earlier test may have raised it again.
  await expect(
    missed.getByRole('listitem').filter({ hasText: 'Cold head is too warm, cryostat-1' }).first(),
  ).toBeVisible();
});

test('a quiet overview shows trends and notes instead of an empty list of alarms', async ({
  lab,
}) => {
  test.skip(isMock, 'the mock starts with alarms');
  await inject('clear', WORST);
  await clearAlarms();
  await lab.open(NODE, '');

  const region = (name: string) => lab.page.getByRole('region', { name });
  await expect(region('Trends')).toContainText('Cold head');
  await expect(region('Last notes')).toBeVisible();
  await expect(region('active alarms')).toHaveCount(0);
});

test.describe('without a majority', () => {
  test.use({ expectsNodeFailures: true });
  test.afterEach(restore);

  test('uncontrolled segments are marked, and the banner advises starting another node', async ({
    lab,
  }) => {
    // A leader that has lost its followers still reports that it leads.
    const { leader, nodes, segments } = await cluster();
    await lab.open(nodes.find(({ name }) => name === leader)!.http, '');
    for (const { name } of nodes) if (name !== leader) await inject('fail', name);
    for (const { name } of segments)
      await expect(lab.page.getByRole('region', { name: `Segment ${name}` })).toContainText(
        /not controlled|owner unknown/,
      );
    await expect(statusBanner(lab)).toContainText(
      /No leader: 1\sof\s3\snodes\sresponds.*Start another node: 2\sof\s3\smust\srun/s,
    );
  });
});
