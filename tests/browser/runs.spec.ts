// Actions and programs on a site with authentication: their forms, refusals, bad input, Stop on a
// phone, and a leader that dies.

import { readFile } from 'node:fs/promises';
import type { Locator } from '@playwright/test';
import { violations } from './axe';
import { expect, type LabPage, test } from './lab-page';
import { cluster, getJson, post, restore, withSite, WRITABLE_TAG } from './nodes';
import { addPythonDevices, killLeaderDuring, logIn, siteWithUsers } from './users';

const MARKUP = '<img src=x onerror=alert(1)>';
const PHONE = { width: 390, height: 844 };
const DESKTOP = { width: 1440, height: 900 };

test.use({ ...siteWithUsers(), viewport: DESKTOP });
// Later tests use the runs of earlier ones, and a new worker would install the devices again.
test.describe.configure({ mode: 'serial' });

const button = (container: Pick<Locator, 'getByRole'>, name: string | RegExp) =>
  container.getByRole('button', { name, exact: true });
const region = ({ page }: LabPage, name: string) => page.getByRole('region', { name, exact: true });

/** Returns what the device itself reports. */
async function readingOf(tag: string): Promise<unknown> {
  const { tags } = await getJson<{ tags: { sample?: { value?: object } }[] }>(
    `/api/v1/tags?selector=${tag}`,
  );
  return Object.values(tags[0]?.sample?.value ?? {})[0];
}

async function makeLeader(node: string): Promise<void> {
  if ((await cluster()).leader !== node) await post('cluster/transfer-leader', { node }, {});
  await expect.poll(async () => (await cluster()).leader).toBe(node);
}

async function recordsOf(label: string) {
  const { runs = [] } = await getJson<{
    runs?: { id: string; state: string; user: string }[];
  }>(`/api/v1/runs/list?${new URLSearchParams({ label, linearizable: 'true' })}`);
  return runs;
}

/**
 * Checks accessibility, and that the page fits a phone. `LABKEEPER_PICTURES` names a folder for
 * screenshots in both themes.
 */
async function checkLayout(lab: LabPage, name: string): Promise<void> {
  const { page } = lab;
  const folder = process.env['LABKEEPER_PICTURES'];
  const before = page.viewportSize() ?? DESKTOP;
  expect(await violations(lab), name).toEqual([]);
  for (const size of [DESKTOP, PHONE]) {
    await page.setViewportSize(size);
    await expect
      .poll(
        () => page.locator('main').evaluate((main) => main.scrollWidth - main.clientWidth),
        name,
      )
      .toBe(0);
    for (const colorScheme of folder ? (['dark', 'light'] as const) : []) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({
        path: `${folder}/${name}-${size.width}-${colorScheme}.png`,
      });
    }
  }
  await page.setViewportSize(before);
}

/** Fills the open form of a program, and opens its confirmation. */
async function reviewRun({ page }: LabPage, fields: Record<string, string>): Promise<Locator> {
  const dialog = page.getByRole('dialog');
  for (const [label, text] of Object.entries(fields)) {
    const field = dialog.getByLabel(label);
    await (label === 'Dwell' ? field.selectOption(text) : field.fill(text));
  }
  // A browser closes a dialog at the second Escape, unless the key itself is refused.
  if (Object.keys(fields).length > 0)
    for (let count = 0; count < 2; count++) await page.keyboard.press('Escape');
  await button(dialog, 'Review').click();
  return dialog;
}

test.beforeAll(async () => {
  await addPythonDevices('bench', {
    'cryo/stage': 'Stage',
    'cryo/sweep': 'Sweep',
  });
  await expect
    .poll(() => Promise.all(['cryo/stage/moving', 'cryo/sweep/state'].map(readingOf)))
    .toEqual([false, 'idle']);
});

test('an action refuses bad arguments, and runs once with good ones although the leader dies', async ({
  lab,
}) => {
  await logIn(lab, 'olga', 'devices?of=cryo/stage');
  await expect(region(lab, 'Connection: good')).toBeVisible();
  const card = region(lab, 'Acquire');
  await button(card, 'Call …').click();
  await card.getByLabel('averages').fill('1,000');
  await button(card, 'Review').click();
  await expect(card.getByRole('alert')).toHaveText(['Type a value.', 'Type 1000 or 1.000.']);
  await card.getByLabel('averages').fill('4');
  await card.getByLabel('sample').fill(MARKUP);
  await card.getByLabel('exposure').fill('0,25');
  await checkLayout(lab, 'action-form');
  await button(card, 'Review').click();
  await expect(card.getByRole('group', { name: 'Arguments' }).locator('dd')).toHaveText([
    '0.25',
    '4',
    MARKUP,
  ]);
  // The device must keep its process, because that process counts the calls.
  await makeLeader('lab-b');
  await killLeaderDuring(lab, 'commands/run', 'response');
  await button(card, /^Confirm/).click();
  await expect(card.getByRole('group', { name: 'Result' }).locator('dd')).toHaveText(['1', MARKUP]);
  await restore();
  await expect.poll(() => readingOf('cryo/stage/acquired')).toBe('1');
});

test('a program starts once from its form although the leader dies, and its queue can be changed', async ({
  lab,
}) => {
  const { page } = lab;
  await logIn(lab, 'olga', 'runs');
  const program = region(lab, 'Program sweep');
  await button(program, 'Start …').click();
  const dialog = await reviewRun(lab, {
    Label: MARKUP,
    Top: '31',
    Points: '2,5',
    Dwell: 'on',
  });
  await expect(dialog.getByRole('alert')).toHaveText(['Type a whole number.', 'Type 10 to 30.']);
  await checkLayout(lab, 'run-form');
  await reviewRun(lab, { Top: '21,5', Points: '4' });
  await expect(dialog.locator('dd')).toHaveText([MARKUP, 'on', '4', '21.5 °C']);
  await checkLayout(lab, 'run-review');
  // This node also owns the program.
  await makeLeader('lab-a');
  await killLeaderDuring(lab, 'runs/start', 'response');
  await button(dialog, 'Start sweep').click();
  await expect(program.getByTestId('step')).toContainText('waiting until');
  await expect(
    page.getByRole('img', {
      name: /^current \(mA\).* against bias \(V\).*: 4 points$/,
    }),
  ).toBeVisible();
  await restore();
  expect(await recordsOf(MARKUP)).toMatchObject([{ id: '1', state: 'running', user: 'olga' }]);
  expect(await readingOf(WRITABLE_TAG)).toBe(21.5);

  const queue = program.getByRole('list', { name: 'Queue' }).getByRole('listitem');
  for (const [Label, Top] of Object.entries({
    unlucky: '13',
    warm: '24',
    spare: '20',
  })) {
    await button(program, 'Queue …').click();
    // The defaults arrive once the program has started on its new owner.
    await expect(dialog.getByLabel('Points')).toHaveValue('3');
    await button(await reviewRun(lab, { Label, Top }), 'Queue sweep').click();
    await queue.getByText(Label).click();
  }
  const queued = (label: string) => queue.filter({ hasText: label });
  await button(queued('warm'), 'Up').click();
  await expect(queue).toContainText(['warm', 'unlucky', 'spare']);
  await button(queued('warm'), 'Edit …').click();
  await button(await reviewRun(lab, { Top: '25' }), 'Save run 3').click();
  await expect(queued('warm')).toContainText('Top 25 °C');
  await checkLayout(lab, 'runs');
  await button(queued('spare'), 'Remove …').click();
  await button(dialog, 'Remove run 4').click();
  await expect(queue).toContainText(['warm', 'unlucky']);
  await button(program, 'Pause').click();
  await expect(program.getByTestId('pause-cause')).toContainText('olga');

  await program.getByRole('link', { name: 'sweep', exact: true }).click();
  await expect(region(lab, 'Run')).toContainText('heat');
  await expect(page.getByRole('main')).not.toContainText(
    /Progress|Journal full|[0-9a-f]{8}-[0-9a-f]{4}/,
  );
  await checkLayout(lab, 'run-device');
});

test('an operator of another area can start and stop nothing, and the site refuses a start under a control lock', async ({
  lab,
}) => {
  await logIn(lab, 'felix', 'devices?of=cryo/stage');
  await expect(button(region(lab, 'Home'), 'Call')).toBeDisabled();
  await expect(button(region(lab, 'Home'), 'Stop')).toBeDisabled();
  await lab.goTo('Runs');
  const program = region(lab, 'Program sweep');
  await expect(program.getByTestId('lack')).toContainText('Needs the role operator for sweep');
  for (const name of ['Queue …', 'Stop …', 'Resume …'])
    await expect(button(program, name)).toBeDisabled();

  await button(lab.page, /^felix/).click();
  await button(lab.page, 'Log out').click();
  await logIn(lab, 'olga', 'runs');
  await button(program, 'Queue …').click();
  const dialog = await reviewRun(lab, { Label: 'refused', Top: '22' });
  const scope = 'device/sweep';
  await post('control/take', { scope, reason: 'maintenance' });
  await button(dialog, 'Queue sweep').click();
  await expect(dialog.getByRole('alert')).toContainText('ann');
  await post('control/give', { scope });
  await button(dialog, 'Back').click();
  await expect(dialog.getByLabel('Top')).toHaveValue('22');
  expect(await recordsOf('refused')).toEqual([]);
});

test('the overview shows what is running, and a phone stops it but starts nothing', async ({
  lab,
}) => {
  const { page } = lab;
  await logIn(lab, 'olga', 'devices?of=cryo/stage');
  await button(region(lab, 'Home'), 'Call').click();
  await button(region(lab, 'Home'), /^Confirm/).click();
  await expect(region(lab, 'Home')).toContainText('seeking the <b>end switch</b>');
  await expect.poll(() => readingOf('cryo/stage/moving')).toBe(true);
  await checkLayout(lab, 'action-running');
  await lab.goTo('Overview');
  const running = region(lab, 'Running');
  await expect(running).toContainText(`Run 1: ${MARKUP}`);
  await expect(running).toContainText('seeking');
  await expect(page.getByRole('main')).not.toContainText(/No reading|[0-9a-f]{8}-[0-9a-f]{4}/);
  await checkLayout(lab, 'overview');

  await page.setViewportSize(PHONE);
  await button(running, 'Stop …').click();
  await button(page.getByRole('dialog'), 'Stop run 1').click();
  await expect.poll(() => readingOf(WRITABLE_TAG)).toBe(15);
  await running.getByRole('link', { name: 'Home' }).click();
  await expect(region(lab, 'Home').getByRole('button')).toHaveText(['Stop']);
  await button(region(lab, 'Home'), 'Stop').click();
  await expect.poll(() => readingOf('cryo/stage/moving')).toBe(false);
  await lab.goTo('Runs');
  await expect(region(lab, 'Chosen run')).toBeVisible();
  await expect(button(page, /^(Start|Queue|Resume|Run again) …/)).toHaveCount(0);
});

test('past runs are searched, overlaid and downloaded, and a failed run pauses the queue', async ({
  lab,
}) => {
  const { page } = lab;
  await logIn(lab, 'olga', 'runs');
  const [program, list, chosen] = [
    region(lab, 'Program sweep'),
    region(lab, 'All runs'),
    region(lab, 'Chosen run'),
  ];
  await button(program, 'Resume …').click();
  await button(page.getByRole('dialog'), 'Resume the queue').click();
  await expect(list.getByTestId('run-state')).toHaveText([
    'Cancelled',
    'Done',
    'Failed',
    'Stopped',
  ]);
  await list.getByRole('link', { name: /unlucky/ }).click();
  await expect(chosen).toContainText('<b>13</b> is unlucky');
  await expect(program).toContainText('Queue paused');
  await checkLayout(lab, 'run-failed');

  await list.getByLabel('Search runs').fill('olga top > 21');
  await expect(list.getByRole('link')).toHaveCount(2);
  await expect(list.getByRole('link')).toContainText(['warm', MARKUP]);
  await list.getByRole('link', { name: /warm/ }).click();
  await expect(region(lab, 'Steps')).toContainText('cool');
  await page.getByText('Code and settings at the start').click();
  await expect(page.getByRole('group', { name: 'Settings' })).toContainText(WRITABLE_TAG);
  expect(await lab.saved('CSV')).toMatch(/,3(\.0)?,75(\.0)?[,\r\n]/);
  await chosen.getByLabel('File format').selectOption('comma');
  expect(await lab.saved('CSV')).toMatch(/;parameter\.top[^]*;3(,0)?;75(,0)?;/);
  const [file] = await Promise.all([
    page.waitForEvent('download'),
    button(chosen, 'Parquet').click(),
  ]);
  expect([
    file.suggestedFilename(),
    (await readFile(await file.path())).toString('latin1', 0, 4),
  ]).toEqual(['run-3-warm.parquet', 'PAR1']);
  await list.getByLabel('Overlay run 1').check();
  await expect(chosen.getByRole('img', { name: /^current \(mA\).*: 7 points$/ })).toBeVisible();
  await checkLayout(lab, 'run-overlay');
  await chosen.getByLabel('Vertical axis').selectOption('trace');
  await expect(
    chosen.getByRole('img', {
      name: /^trace \(0 to 25\) against index.*: 6 points$/,
    }),
  ).toBeVisible();
});

test('a program that needs a selection is selected in its confirmation', async ({ lab }) => {
  await withSite(
    (site) =>
      Object.assign(site.devices['sweep']?.tags['running'] ?? {}, {
        selectMs: '60000',
      }),
    async () => {
      await logIn(lab, 'olga', 'runs?of=3');
      await button(lab.page, 'Run again …').click();
      await expect(lab.page.getByRole('dialog').getByLabel('Top')).toHaveValue('25');
      const dialog = await reviewRun(lab, { Label: 'selected', Dwell: 'off' });
      await expect(button(dialog, 'Start sweep')).toBeDisabled();
      await button(dialog, 'Select').click();
      await button(dialog, 'Start sweep').click();
      await expect.poll(() => recordsOf('selected')).toMatchObject([{ state: 'done' }]);
    },
  );
});

test('an edit of a queued run shows what another user has changed, and keeps it', async ({
  lab,
}) => {
  const { page } = lab;
  const top = (number: number) => ({ name: 'top', value: { number } });
  const dwell = { name: 'dwell', value: { boolean: true } };
  await post('runs/start', {
    program: 'sweep',
    label: 'heating',
    parameters: [top(28), dwell],
  });
  await post('runs/start', {
    program: 'sweep',
    label: 'A8',
    parameters: [top(27)],
    queue: true,
  });
  const [queued] = await recordsOf('A8');

  await logIn(lab, 'olga', 'runs');
  const queue = page.getByRole('list', { name: 'Queue' });
  await queue.getByText('A8').click();
  await button(queue, 'Edit …').click();
  await post('runs/edit', { id: queued?.id, parameters: [top(12)] });
  const dialog = await reviewRun(lab, { Label: 'A8, rotated' });
  await expect(dialog.getByTestId('conflict')).toContainText(/ann has changed.*27 °C → 12 °C/);
  await expect(button(dialog, /^Save run/)).toBeDisabled();
  expect(await violations(lab)).toEqual([]);

  await button(dialog, 'Take these values').click();
  await button(await reviewRun(lab, {}), /^Save run/).click();
  await expect(queue).toContainText('A8, rotated');
  await expect(queue).toContainText('Top 12 °C');
});

test('the removal of a program names its runs, and stops the current one with its cleanup', async ({
  lab,
}) => {
  const { page } = lab;
  await expect.poll(() => readingOf(WRITABLE_TAG)).toBe(28);
  await logIn(lab, 'ada', 'configure?tab=device&of=sweep');
  await button(page, 'Remove').click();
  const review = region(lab, 'Review');
  await expect(review).toContainText(/run \d+ "heating" of ann is stopped first, with its cleanup/);
  await expect(review).toContainText(`${WRITABLE_TAG} at 28 °C`);
  await expect(review).toContainText(/its queue is cancelled: run \d+ "A8, rotated" of olga/);
  await expect(review.getByTestId('replaced').first()).toContainText('This replaces a change by');
  expect(await violations(lab)).toEqual([]);

  await button(review, 'Stop and apply').click();
  await expect(review).toContainText('Saved as version');
  expect(await recordsOf('heating')).toMatchObject([{ state: 'stopped' }]);
  await expect.poll(() => readingOf(WRITABLE_TAG)).toBe(15);
});
