// An alarm flood. On the mock this runs last, because the UI keeps reporting a flood for ten
// minutes.

import { expect, test } from './lab-page';
import { getJson, isMock, nodeUrls, inject } from './nodes';
import { timeBound } from './timing';

const BOTTLE = 'gas/gas-1/argon_bottle/low';

test.afterEach(async () => {
  for (const alarm of ['flood', BOTTLE]) await inject('clear', alarm);
});

test('in a flood of 200, the matrix filters quickly and no hidden alarm is acknowledged', async ({
  lab,
}) => {
  await inject('raise', 'flood');
  await lab.open(nodeUrls()[0] as string, 'alarms');
  await expect(lab.page.getByRole('region', { name: 'Flood' })).toContainText(
    /Flood: 2\d\d alarms in .* of them in cryo/,
  );
  const rows = lab.page.locator('tr[data-alarm]');
  await expect(
    lab.page.getByRole('rowheader', { name: /^\S+ cryo, \d+ alarms, the first: / }).first(),
  ).toBeVisible();
  expect(await rows.count()).toBeLessThan(30);
  const cell = lab.page.getByRole('button', { name: /^\d+ high in laser/ });
  const shownCount = async () => Number.parseInt((await cell.textContent()) ?? '');
  // The flood card counts the journal, which can be ahead of the list. The laser has 90 of the
  // alarms.
  if (!isMock) await expect.poll(shownCount).toBeGreaterThanOrEqual(90);
  const count = await shownCount();
  // Measure from the click to the paint. Take the best of five, because the machine is shared.
  const delays = await cell.evaluate(async (cell: HTMLElement) => {
    const times: number[] = [];
    for (let i = 0; i < 5; i++) {
      const begin = performance.now();
      cell.click();
      await new Promise((painted) => requestAnimationFrame(() => setTimeout(painted)));
      times.push(performance.now() - begin);
    }
    return times;
  });
  expect(Math.min(...delays)).toBeLessThan(timeBound(100));
  // Only the first few alarms of each device are shown.
  const acknowledge = lab.page.getByRole('button', { name: /^Acknowledge the \d+ in view/ });
  const inView = Number(/\d+/.exec((await acknowledge.textContent()) ?? '')?.[0]);
  await expect(rows).toHaveCount(inView);
  await acknowledge.click();
  await expect(cell).toHaveAccessibleName(
    `${count} high in laser, ${count - inView} not acknowledged`,
  );
  const acknowledgedAlarms = async () => {
    const { alarms } = await getJson<{ alarms: { alarm: string; acknowledged?: boolean }[] }>(
      '/api/v1/alarms',
    );
    return alarms.filter(({ alarm, acknowledged }) => alarm.includes('/drill_') && acknowledged);
  };
  await expect.poll(acknowledgedAlarms).toHaveLength(inView);
});

test('a search narrows the list, and all cleared alarms are acknowledged at once', async ({
  lab,
}) => {
  const unacknowledged = async () => {
    const { alarms = [] } = await getJson<{ alarms?: { alarm: string; acknowledged?: boolean }[] }>(
      '/api/v1/alarms',
    );
    return alarms.filter(({ acknowledged }) => !acknowledged).map(({ alarm }) => alarm);
  };
  await inject('raise', BOTTLE);
  await lab.open(nodeUrls()[0] as string, 'alarms');
  const search = lab.page.getByLabel('Search the alarms');
  await search.fill('ARGON gas-1');
  await expect(lab.page.locator('tr[data-alarm]')).toHaveText([/Argon bottle is low/]);

  // The alarms of the flood above have cleared, and most of them are not acknowledged.
  await search.clear();
  expect((await unacknowledged()).length).toBeGreaterThan(100);
  await lab.page.getByRole('button', { name: 'Acknowledge all cleared' }).click();
  const ofDevices = async () => (await unacknowledged()).filter((id) => !id.startsWith('system/'));
  await expect.poll(ofDevices).toEqual([BOTTLE]);
});

test('the performance metrics of a day match its journal', async ({ lab }) => {
  interface Entry {
    alarm: string;
    transition: string;
    priority: string;
    announced?: boolean;
  }
  await inject('raise', BOTTLE);
  await lab.open(nodeUrls()[0] as string, 'alarms');
  await lab.page.getByRole('button', { name: 'Performance' }).click();
  const card = (name: string) => lab.page.getByRole('region', { name, exact: true });
  await expect(async () => {
    const { entries } = await getJson<{ entries: Entry[] }>('/api/v1/alarms/journal?limit=1000');
    const raised = entries.filter(
      ({ transition, announced }) => transition === 'RAISED' && announced,
    );
    expect(raised.length).toBeGreaterThan(0);
    const waitOptions = { timeout: 3_000 };
    await expect(card('New alarms')).toContainText(`${raised.length} in total`, waitOptions);
    const high =
      (100 * raised.filter(({ priority }) => priority === 'high').length) / raised.length;
    await expect(card('By priority')).toContainText(
      new RegExp(`high\\s*${Math.round(high)} %`),
      waitOptions,
    );
  }).toPass();
});
