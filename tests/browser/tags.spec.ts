// Sorting, columns and pins in the tag table, and shortcuts to devices.

import { expect, type LabPage, test } from './lab-page';
import { isMock, nodeUrls, withSite, WRITABLE_TAG } from './nodes';

const [NODE = ''] = nodeUrls();
const [COLD_HEAD, SHIELD] = ['cryo/cryostat-1/cold_head', 'cryo/cryostat-1/shield'];

const order = (lab: LabPage) =>
  lab.rows.evaluateAll((rows) => rows.map((row) => row.getAttribute('data-row') ?? ''));

test('clicking a heading sorts the table, keeps the selection, and stores the order in the URL', async ({
  lab,
}) => {
  await lab.open(NODE, `tags?filter=cryo/*&of=${SHIELD}`);
  // About 4 K, 20 degrees and 40 K. Sorting by name or as text would give another order.
  const ascendingTags = [COLD_HEAD, WRITABLE_TAG, SHIELD];
  const shownOrder = async () => (await order(lab)).filter((tag) => ascendingTags.includes(tag));
  // The order is computed once, from the values that have arrived.
  for (const tag of ascendingTags) await expect(lab.cell(tag, 'value')).toHaveText(/^\d/);
  const heading = lab.page.getByRole('columnheader', { name: 'Value' });
  await heading.getByRole('button').click();
  await expect.poll(shownOrder).toEqual(ascendingTags);
  await heading.getByRole('button').click();
  await expect(heading).toHaveAttribute('aria-sort', 'descending');
  await expect(lab.page.getByRole('grid')).toBeFocused();
  await expect(lab.row(SHIELD)).toHaveAttribute('aria-selected', 'true');
  await expect(lab.page).toHaveURL(/sort=-value/);
  await lab.page.reload();
  await expect.poll(shownOrder).toEqual(ascendingTags.toReversed());
});

test('columns are chosen, and this browser remembers them', async ({ lab }) => {
  await lab.open(NODE);
  await lab.page.getByRole('button', { name: 'Columns' }).press('Enter');
  for (const name of ['Age', 'Setpoint', 'Title'])
    await lab.page.getByRole('checkbox', { name }).press('Space');
  await lab.page.getByLabel('Sort by').selectOption('Tag, descending');
  await expect(lab.rows.first()).toHaveAttribute('data-row', /^vacuum/);
  await lab.page.reload();
  await expect(lab.page.getByRole('columnheader')).toHaveText([
    'Tag',
    'Value',
    'Unit',
    'Quality',
    'Owner',
  ]);
  await expect(lab.rows.first().getByRole('gridcell')).toHaveCount(4);
});

test('a pinned tag stays in view despite scrolling and filters', async ({ lab }) => {
  const { keyboard } = lab.page;
  await lab.open(NODE);
  await lab.row(SHIELD).click();
  await keyboard.press('p');
  await keyboard.press('End');
  await expect(lab.rows.last()).toHaveAttribute('aria-selected', 'true');
  for (const row of [lab.row(SHIELD), lab.rows.last()])
    await expect(row).toBeInViewport({ ratio: 0.9 });
  await lab.open(NODE, 'tags?filter=cold_head');
  await expect.poll(() => order(lab)).toEqual([SHIELD, COLD_HEAD]);
  await lab.row(SHIELD).click();
  await lab.page.getByRole('button', { name: 'Unpin' }).click();
  await expect.poll(() => order(lab)).toEqual([COLD_HEAD]);
});

test('several tags are ticked and drawn together', async ({ lab }) => {
  await lab.open(NODE);
  await lab.row(SHIELD).click();
  await lab.page.keyboard.press('Space');
  await lab.row(COLD_HEAD).click({ modifiers: ['Control'] });
  await expect(lab.page.getByRole('button', { name: 'Open in Trends 2' })).toBeEnabled();
  await lab.page.keyboard.press('t');
  await expect(lab.page).toHaveURL(`${NODE}/trends?of=${SHIELD},${COLD_HEAD}`);
});

test('g followed by a letter opens a segment’s devices', async ({ lab }) => {
  await lab.open(NODE, '');
  await expect(lab.page.getByRole('region', { name: 'Segment furnace' })).toBeVisible();
  // After g, other shortcuts are disabled.
  await lab.page.keyboard.type('g3');
  await expect(lab.page).toHaveTitle(/Overview · /);
  await lab.page.keyboard.type('f');
  await expect.poll(() => order(lab)).toEqual(['furnace/furnace-1']);
  await lab.rows.getByRole('link').click();
  await expect(lab.page).toHaveURL(/of=furnace(\/|%2F)furnace-1/);
});

test.describe('in another time zone', () => {
  test.use({ timezoneId: 'Asia/Kolkata' });

  test('times are shown and typed in the zone of the site, of the browser, or in UTC', async ({
    lab,
  }) => {
    test.skip(isMock, 'the mock has one site configuration');
    const { page } = lab;
    const [banner, field] = [
      page.getByRole('banner'),
      page.getByLabel('See all pages as they were at'),
    ];
    await withSite(
      (site) => (site.timezone = 'Europe/Berlin'),
      async () => {
        await lab.open(NODE);
        await expect(banner).toContainText(/\d\d:\d\d:\d\d\sCES?T/);
        await page.keyboard.press('r');
        await field.fill('2025-03-30T02:30');
        await expect(page.getByRole('dialog')).toContainText('The clocks skip this time');
        await field.fill('2025-10-26T02:30');
        await page.getByLabel('This time occurs twice').selectOption('CET (second)');
        await page.getByRole('button', { name: 'Show', exact: true }).click();
        await expect(page).toHaveURL(/past=2025-10-26T01(:|%3A)30/);
        for (const [choice, time, label] of [
          ['This browser', '07:00:00', 'UTC+5:30'],
          ['UTC', '01:30:00', 'UTC'],
        ] as const) {
          await page.getByRole('button', { name: 'Your name?' }).click();
          await page
            .getByRole('group', { name: 'Time zone' })
            .getByRole('button', { name: choice })
            .click();
          await page.reload();
          await expect(page.getByTestId('notice-past')).toContainText(time);
          await expect(banner.locator('button:has(time)')).toHaveText(
            new RegExp(`\\d\\s${label.replace('+', '\\+')}\\s*$`),
          );
        }
      },
    );
  });
});

test('a tag is shown with its title, its decimals and the labels of a bool', async ({ lab }) => {
  test.skip(isMock, 'the mock has one site configuration');
  const VALVE = 'vacuum/stand-1/gate_valve_open';
  await withSite(
    ({ devices }) => {
      devices['cryostat-1']!.tags['cold_head']!.display = { title: 'Second stage', decimals: 5 };
      devices['stand-1']!.tags['gate_valve_open']!.display = {
        falseLabel: 'shut',
        trueLabel: 'open',
      };
    },
    async () => {
      await lab.open(NODE, 'tags?filter=second');
      await expect(lab.row(COLD_HEAD)).toContainText('Second stage');
      await expect(lab.cell(COLD_HEAD, 'value')).toHaveText(/^\d\.\d{5}$/);
      await lab.open(NODE, `tags?of=${VALVE}`);
      await expect(lab.panel.getByTestId('chosen-value')).toHaveText(/^(shut|open)$/);
      const isShut = (await lab.panel.getByTestId('chosen-value').textContent())?.trim() === 'shut';
      await lab.panel
        .getByRole('button', { name: isShut ? 'Shut' : 'Set to shut', exact: true })
        .click();
      await expect(lab.panel.getByTestId('review')).toContainText('→ shut');
    },
  );
});
