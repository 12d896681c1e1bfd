// The logbook: writing and editing notes, pins on devices and in reviews, marks in trends, and
// drafts that survive failures.

import { violations } from './axe';
import { expect, type LabPage, test } from './lab-page';
import {
  cluster,
  getJson,
  inject,
  isMock,
  leaderAndFollower,
  nodeUrls,
  post,
  restore,
  setpointAt,
  WRITABLE_TAG,
} from './nodes';

test.skip(isMock, 'the mock stores no notes');

const DEVICE = 'cryo/chiller-1';
const HOUR = 3_600_000;

const dialogOf = (lab: LabPage) => lab.page.getByRole('dialog', { name: /^(New|Edit) note/ });
const textField = (lab: LabPage) =>
  dialogOf(lab).getByRole('textbox', { name: 'Note', exact: true });
const button = (lab: LabPage, name: string) => lab.page.getByRole('button', { name, exact: true });
const entries = (lab: LabPage) => lab.page.locator('li[data-kind]');

interface Entry {
  number: string;
  content: { text: string; atUnixMs: string; about?: string[]; trend?: string };
}
const stored = async (search: string) =>
  (await getJson<{ entries?: Entry[] }>(`/api/v1/logbook?search=${search}`)).entries ?? [];

async function save(lab: LabPage): Promise<void> {
  await button(lab, 'Save').click();
  await expect(dialogOf(lab)).toBeHidden();
}

test('a note pinned from a phone appears on its device and in the review, as plain text, until it is unpinned', async ({
  lab,
}) => {
  test.slow();
  const text = 'leak test until 17:00 <img src=x onerror=alert(1)>';
  const desktop = lab.page.viewportSize()!;
  await lab.page.setViewportSize({ width: 390, height: 800 });
  await lab.open(nodeUrls()[0]!, `devices?of=${DEVICE}`);
  await button(lab, 'Add note').click();
  await textField(lab).fill(text);
  await dialogOf(lab).getByLabel('Pin to the device').check();
  expect(await violations(lab)).toEqual([]);
  await save(lab);
  await expect(lab.page.getByRole('group', { name: 'Pinned notes' })).toContainText(text);

  await lab.page.setViewportSize(desktop);
  await lab.open(nodeUrls()[1]!, `tags?of=${WRITABLE_TAG}`);
  await lab.panel.getByRole('button', { name: /^Set/ }).click();
  await lab.panel.getByLabel('New value').fill(String(await setpointAt(0.4)));
  await lab.panel.getByRole('button', { name: 'Review' }).click();
  await expect(lab.panel.getByRole('group', { name: 'Pinned notes' })).toContainText(text);

  await lab.goTo('Commands');
  await expect(lab.page.getByRole('region', { name: 'Reviewed, not sent' })).toContainText(text);

  await lab.open(nodeUrls()[1]!, `trends?of=${DEVICE}/flow`);
  await expect(
    lab.page.getByRole('list', { name: 'Events' }).getByRole('button', { name: text }),
  ).toBeVisible();

  await lab.open(nodeUrls()[1]!, `devices?of=${DEVICE}`);
  await button(lab, 'Unpin').click();
  await expect(lab.page.getByRole('group', { name: 'Pinned notes' })).toBeHidden();
  expect(await stored('leak')).toHaveLength(1);
});

test('the page merges notes, reasons and comments, and searches, exports and shows new entries', async ({
  lab,
}) => {
  await post('logbook/add', { content: { text: '=cooldown planned' } });
  await post('commands', {
    id: crypto.randomUUID(),
    tag: WRITABLE_TAG,
    value: { number: await setpointAt(0.5) },
    reason: 'cooldown 42',
  });
  await post('alarms/comment', {
    alarm: `${DEVICE}/comm-fault`,
    reason: 'cable moved for the cooldown',
  });
  await expect.poll(() => stored('cooldown')).toHaveLength(3);
  await lab.open((await leaderAndFollower()).leader, 'logbook');
  await lab.page.getByLabel('Search the logbook').fill('COOLDOWN');
  await expect(entries(lab)).toHaveText([/cable moved/, /cooldown 42/, /cooldown planned/]);
  expect(await violations(lab)).toEqual([]);
  await button(lab, 'Filter and export').click();
  const rows = (await lab.saved('CSV')).trim().split('\n');
  expect(rows.map((row) => row.split(',')[9])).toEqual([
    'text',
    "'=cooldown planned",
    'cooldown 42',
    'cable moved for the cooldown',
  ]);

  await post('logbook/add', {
    content: {
      text: 'cooldown began yesterday',
      atUnixMs: Date.now() - 24 * HOUR,
    },
  });
  await expect(entries(lab)).toHaveCount(4);
  await lab.page.getByLabel('Since my last visit').check();
  await expect(entries(lab)).toHaveText([/New\s+cooldown began yesterday/]);
});

test('an edit keeps the old text, and does not overwrite another user’s edit unseen', async ({
  lab,
}) => {
  await post('logbook/add', { content: { text: 'sample 7 mounted' } });
  await lab.open(nodeUrls()[0]!, 'logbook?filter=sample');
  await entries(lab)
    .getByRole('button', { name: /^Edit note/ })
    .click();
  await textField(lab).fill('sample 8 mounted');
  await post('logbook/edit', {
    number: (await stored('sample'))[0]!.number,
    content: { text: 'sample 7 glued' },
  });
  await expect(dialogOf(lab).getByRole('alert')).toContainText('sample 7 glued');
  await expect(button(lab, 'Save')).toBeDisabled();
  await button(lab, 'Continue with my text').click();
  await save(lab);
  await entries(lab).getByText('Edited by').click();
  await expect(entries(lab).locator('.text')).toHaveText([
    'sample 8 mounted',
    'sample 7 mounted',
    'sample 7 glued',
  ]);
});

test.describe('with failures', () => {
  test.use({ expectsNodeFailures: true, isRefused: true });
  test.afterEach(restore);

  test('a draft survives a refusal, a lost response, a reload and the leader’s death, and is saved once', async ({
    lab,
  }) => {
    test.slow();
    const { leader } = await cluster();
    await lab.open((await leaderAndFollower()).follower, 'logbook');
    await button(lab, 'Add note').click();
    await textField(lab).fill('x'.repeat(4_097));
    await expect(dialogOf(lab).getByRole('alert')).toContainText('the limit is 4096');
    await textField(lab).fill('refilled LN2');
    await dialogOf(lab).getByLabel('Until').fill('2001-01-01T12:00');
    await button(lab, 'Save').click();
    await expect(dialogOf(lab).getByRole('alert')).toContainText('ends before it begins');
    await dialogOf(lab).getByLabel('Until').fill('');

    // The site commits the note, but no response reaches the browser.
    await lab.page.route('**/logbook/add', async (route) => {
      await fetch(route.request().url(), {
        method: 'POST',
        body: route.request().postData(),
      });
      await route.abort().catch(() => {});
    });
    await button(lab, 'Save').click();
    await expect.poll(() => stored('LN2')).toHaveLength(1);
    await lab.page.reload();
    await lab.page.unrouteAll({ behavior: 'wait' });
    await lab.isLive();
    await button(lab, 'Continue draft').click();
    await expect(textField(lab)).toHaveValue('refilled LN2');
    await inject('fail', leader);
    await save(lab);
    await expect(entries(lab).filter({ hasText: 'refilled LN2' })).toHaveCount(1);
    expect(await stored('LN2')).toHaveLength(1);
    await expect(button(lab, 'Add note')).toBeVisible();
  });
});

test('the logbook warns of a gap in the audit archive', async ({ lab }) => {
  await lab.page.route('**/api/v1/logbook?*', (route) =>
    route.fulfill({ json: { hasAuditGap: true } }),
  );
  await lab.open(nodeUrls()[0]!, 'logbook');
  await expect(lab.page.getByRole('main')).toContainText('audit archive has a gap');
});
