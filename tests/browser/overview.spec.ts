// The first page answers what is wrong, what to do and who drives it.

import type { Locator } from '@playwright/test';
import { expect, type LabPage, test } from './lab-page';
import { cluster, isMock, nodeUrls, restore, tell } from './nodes';

const [NODE = ''] = nodeUrls();
const WORST = 'cryo/cryostat-1/cold_head/too_warm';

const sentence = (lab: LabPage): Locator => lab.page.getByRole('region', { name: 'What needs you' });

interface Alarm {
  alarm: string;
  active?: boolean;
  acknowledged?: boolean;
  comments?: { text: string }[];
}

/** Figures, signs and states that do not fit where they stand, or lie beyond their card. */
function cutFigures(lab: LabPage): Promise<string[]> {
  return lab.page.evaluate(() =>
    [...document.querySelectorAll('main .figure, main .unit, main .why, main .limit, main .since, main .driver')].flatMap((cell) => {
      const range = document.createRange();
      range.selectNodeContents(cell);
      const [text, box, card] = [range, cell, cell.closest('.card') as Element].map((each) => each.getBoundingClientRect());
      if (!text || !box || !card || text.width === 0) return [];
      const isWhole = text.left >= Math.max(box.left, card.left) - 1 && text.right <= Math.min(box.right, card.right) + 1;
      return isWhole ? [] : [`${cell.className}: ${cell.textContent}`];
    }),
  );
}

/** What ben does about the control of the magnet. */
const control = (deed: 'take' | 'give') =>
  fetch(`${NODE}/api/v1/control/${deed}`, { method: 'POST', body: JSON.stringify({ scope: 'device/magnet-1', actor: 'ben' }) });
const worst = async () => {
  const { alarms } = (await (await fetch(`${NODE}/api/v1/alarms?all=true`)).json()) as { alarms: Alarm[] };
  return alarms.find(({ alarm }) => alarm === WORST);
};

// The mock's day begins with it, and other tests look at it.
test.afterAll(() => (isMock ? undefined : tell('clear', WORST)));

test('somebody who was never here finds the worst alarm, and acknowledges it with what was done', async ({ lab }) => {
  // It begins anew: whoever ran this before has acknowledged it.
  await tell('clear', WORST);
  await expect.poll(async () => (await worst())?.active ?? false).toBe(false);
  await tell('raise', WORST);
  await expect.poll(async () => (await worst())?.active ?? false).toBe(true);
  await lab.open(NODE, '');
  const said = sentence(lab);
  await expect(said.getByRole('heading')).toContainText(/Cold head too warm: 5\.\d+\sK, above 5\sK, for /);
  await expect(said).toContainText('Ramp magnet-1 to zero');
  const { segments } = await cluster();
  const { owner } = segments.find(({ name }) => name === 'cryo')!;
  await expect(said).toContainText(new RegExp(`cryostat-1 .*are driven by ${owner}\\.`));
  await control('take');
  await expect(said).toContainText('ben has control of magnet-1.');
  await control('give');
  await said.getByLabel('What was done').fill('magnet ramps down');
  await said.getByLabel('By whom').pressSequentially('cleo');
  await said.getByRole('button', { name: 'Acknowledge' }).click();
  await expect(said).toContainText(/cleo acknowledged it at \d\d:\d\d: “magnet ramps down”/);
  await expect(said.getByRole('button', { name: 'Acknowledge' })).toHaveCount(0);
  expect(await worst()).toMatchObject({ acknowledged: true, comments: [{ text: 'magnet ramps down' }] });
});

test('every figure of the overview fits at any width', async ({ lab }) => {
  await lab.open(NODE, '');
  const cards = lab.page.getByRole('region', { name: /^Segment / });
  for (const width of [1280, 800, 360]) {
    await lab.page.setViewportSize({ width, height: 720 });
    await expect(cards).toHaveCount(6);
    await expect(cards.getByText(/^−1\d\d\.\d/).first()).toBeVisible();
    await expect(cards.getByRole('img', { name: /the last 10 min: .* to / })).toHaveCount(6);
    expect(await cutFigures(lab), `at ${width}`).toEqual([]);
    const places = await cards.evaluateAll((all) => all.map((card) => card.getBoundingClientRect().bottom));
    if (width === 1280) expect(Math.max(...places), 'six segments need no scrolling').toBeLessThan(720);
  }
});

test('on a phone alarms come before segments, and nothing can be set', async ({ lab }) => {
  await lab.page.setViewportSize({ width: 360, height: 720 });
  await lab.open(NODE, '');
  const top = async (name: string) => (await lab.page.getByRole('region', { name }).boundingBox())?.y ?? Number.NaN;
  await expect(lab.page.getByRole('region', { name: 'Segment cryo' })).toBeVisible();
  expect(await top('Active alarms, worst first')).toBeLessThan(await top('Segment cryo'));
  await lab.page.getByRole('link', { name: 'Current' }).click();
  await expect(lab.page.getByRole('region', { name: 'Segment magnet' }).getByTestId('trend')).toBeVisible();
  await expect(lab.panel).toHaveCount(0);
});

test('what happened since this browser was last here is told in a line, and one by one', async ({ lab }) => {
  const left = { entry: isMock ? '1490' : '1', ms: Date.now() - 3 * 3_600_000 };
  await lab.page.addInitScript((mark) => localStorage.setItem('labkeeper.shown', mark), JSON.stringify(left));
  await lab.open(NODE, '');
  const missed = lab.page.getByRole('region', { name: 'Since you left' });
  await expect(missed).toContainText(/Since you left at \d\d:\d\d: \d+ new alarms?, .*\w+ set \d+ values?/);
  await missed.getByRole('button', { name: 'Show' }).click();
  // It was raised again if somebody tried that before.
  await expect(missed.getByRole('listitem').filter({ hasText: 'Cold head too warm, cryostat-1' }).first()).toBeVisible();
});

test.describe('without most nodes', () => {
  test.use({ nodesDie: true });
  test.afterEach(restore);

  test('what nobody drives looks dead, and the sentence says what to start', async ({ lab }) => {
    // Also a leader that has lost its followers says that it leads.
    const { leader, nodes, segments } = await cluster();
    await lab.open(nodes.find(({ name }) => name === leader)!.http, '');
    for (const { name } of nodes) if (name !== leader) await tell('fail', name);
    for (const { name } of segments)
      await expect(lab.page.getByRole('region', { name: `Segment ${name}` })).toContainText(/nobody drives it|not known who drives it/);
    await expect(sentence(lab)).toContainText(/No leader: 1\sof\s3\snodes\sanswers.*Start another node: 2\sof\s3\smust\srun/s);
  });
});
