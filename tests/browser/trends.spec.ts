// Trends: statistics, gaps with their reasons, and URLs that reproduce the view.

import { expect, type LabPage, test } from './lab-page';
import { nodeUrls, inject } from './nodes';

const [NODE = ''] = nodeUrls();
const COLD_HEAD = 'cryo/cryostat-1/cold_head';
const SHIELD = 'cryo/cryostat-1/shield';

const button = (lab: LabPage, name: string) => lab.page.getByRole('button', { name, exact: true });
const statistics = (lab: LabPage) => lab.page.getByRole('table');
const row = (lab: LabPage, name: string) => statistics(lab).getByRole('row').filter({ hasText: name });

/** Returns the maximum of the last hour, from the CSV export. */
async function csvMaximum(lab: LabPage): Promise<number> {
  await button(lab, 'Export').click();
  await lab.page.getByLabel('Rows of the CSV file').selectOption({ label: 'One for each sample, with its quality' });
  const lines = (await lab.saved('Save CSV')).trim().split('\n').slice(1);
  await button(lab, 'Close').click();
  expect(lines.length).toBeGreaterThan(1_000);
  return Math.max(...lines.map((line) => Number(line.split(',')[2])));
}

test('the statistics show the highest value of the last hour', async ({ lab }) => {
  await lab.open(NODE, `trends?of=${COLD_HEAD}`);
  await lab.page.getByRole('button', { name: '1 h' }).click();
  await expect(statistics(lab)).toContainText('The last hour');
  const highest = row(lab, 'Cold head').getByRole('cell').first();
  const max = await csvMaximum(lab);
  await expect.poll(async () => Number.parseFloat((await highest.textContent()) ?? '')).toBeCloseTo(max, 1);
  await expect(highest).toContainText(/K\s*at \d\d:\d\d:\d\d/);
});

test('a gap shows its reason', async ({ lab }) => {
  await lab.open(NODE, `trends?of=${SHIELD}&window=1+min`);
  const gap = lab.page.getByRole('button', { name: /^Shield, from .* No answer/ }).last();
  await inject('silence', 'cryostat-1');
  try {
    await gap.focus();
    await expect(lab.page.getByTestId('readout')).toContainText('Shield: No answer');
    await expect(lab.page.getByTestId('at')).toHaveText('—');
  } finally {
    await inject('wake', 'cryostat-1');
  }
});

test('by keyboard alone: add a tag, go back in time, and get the same view after a reload', async ({ lab }) => {
  const { keyboard } = lab.page;
  await lab.open(NODE, `trends?of=${COLD_HEAD}`);
  await keyboard.press('/');
  await keyboard.type('water flow');
  await keyboard.press('Enter');
  await expect(row(lab, 'Flow chiller-1')).toBeVisible();
  await lab.page.getByRole('slider', { name: 'Until when' }).focus();
  for (let minute = 0; minute < 3; minute++) await keyboard.press('ArrowLeft');
  await expect(lab.page).toHaveURL(/trends\?of=cryo\/cryostat-1\/cold_head,cryo\/chiller-1\/flow&at=20/);
  await expect(statistics(lab)).toContainText('The 10 minutes until 20');
  // Once the history has loaded, it replaces the live samples.
  const read = () => statistics(lab).innerText();
  await expect.poll(read).toMatch(/at \d\d:\d\d:\d\d/);
  const before = await read();
  await lab.page.reload();
  await lab.isLive();
  await expect.poll(read).toBe(before);
});
