// Editing the site in the browser, on a site with authentication.

import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Page } from '@playwright/test';
import { violations } from './axe';
import { expect, test } from './lab-page';
import { ModbusDevice } from './modbus-device';
import { cluster, getJson, inject, nodeUrls, post, restore } from './nodes';
import { killLeaderDuring, labkeeper, logIn, siteWithUsers } from './users';

test.use(siteWithUsers());

const TAG = 'cryo/cryostat-1/cold_head';
const MARKUP = '<img src=x onerror=alert(1)> "a" # [b]';

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const link = (page: Page, name: string) => page.getByRole('link', { name, exact: true });
const field = (page: Page, name: string) => page.getByLabel(name, { exact: true });
const review = (page: Page) => page.getByRole('region', { name: 'Review' });

interface Version {
  number: string;
  actor: string;
  reason?: string;
}
const versions = async () =>
  (await getJson<{ versions: Version[] }>('/api/v1/site/versions')).versions;
const activeVersion = async () => Number((await versions())[0]?.number);

/** Changes one key through the API, as another user's form would. */
async function edit(key: string, value: unknown): Promise<void> {
  await post('site/edit', {
    baseVersion: await activeVersion(),
    edits: [{ path: key.split('.'), json: JSON.stringify(value) }],
  });
}

/** Sends a request with the token of the page's user, and returns the HTTP status. */
async function statusOfOwnRequest(page: Page, path: string, body: object): Promise<number> {
  const sent = page.waitForRequest('**/api/v1/site/keys');
  await page.reload();
  const headers = await (await sent).allHeaders();
  const token = headers['labkeeper-token'] ?? headers['authorization']?.replace('Bearer ', '');
  const request = {
    method: 'POST',
    headers: { authorization: `Bearer ${token}` },
    body: JSON.stringify(body),
  };
  return (await fetch(`${nodeUrls()[0]}/api/v1/${path}`, request)).status;
}

/** Collects the texts that plots draw from now on in an attribute of the body. */
function recordPlotTexts(page: Page): Promise<void> {
  return page.evaluate(() => {
    const { prototype } = CanvasRenderingContext2D;
    const [{ fillText }, texts] = [prototype, new Set<string>()];
    prototype.fillText = function (...args) {
      document.body.dataset['plotTexts'] = [...texts.add(args[0])].join(' ');
      fillText.apply(this, args);
    };
  });
}

/** Applies the reviewed change, and checks that it has made exactly one version. */
async function apply(page: Page): Promise<void> {
  const before = await activeVersion();
  await button(page, 'Apply').click();
  await expect(review(page)).toContainText(`Saved as version ${before + 1}`);
  expect(await activeVersion()).toBe(before + 1);
}

test('an alarm limit is changed from its tag, although the leader dies during the save', async ({
  lab,
}) => {
  const { page } = lab;
  await logIn(lab, 'ada', `tags?of=${TAG}`);
  await lab.panel.getByRole('link', { name: 'Change' }).first().click();
  await expect(page.getByText('The value is now within the limit.')).toBeVisible();

  await field(page, 'Limit (K)').fill('warm');
  await button(page, 'Review').click();
  await expect(review(page)).toContainText('This is not a number.');
  await recordPlotTexts(page);
  await field(page, 'Limit (K)').fill('1,23');
  await expect(page.getByText('The value is now beyond the limit.')).toBeVisible();
  await expect(page.locator('body')).toHaveAttribute('data-plot-texts', /\b1\.23\b/);
  await field(page, 'Guidance').fill(MARKUP);
  await button(page, 'Review').click();
  await expect(review(page)).toContainText('Limit: 5 → 1.23');
  expect(await violations(lab)).toEqual([]);
  await field(page, 'Reason').fill(MARKUP);
  await page.keyboard.press('Enter');
  await expect(button(page, 'Apply')).toBeEnabled();

  await killLeaderDuring(lab, 'site/edit', 'response');
  await apply(page);
  expect((await versions())[0]).toMatchObject({ actor: 'ada', reason: MARKUP });
  const raised = async () =>
    (await getJson<{ alarms?: { alarm: string; action: string }[] }>('/api/v1/alarms')).alarms;
  await expect
    .poll(raised)
    .toContainEqual(expect.objectContaining({ alarm: `${TAG}/too_warm`, action: MARKUP }));
  expect(
    (await getJson<{ entries: object[] }>('/api/v1/audit?actions=site')).entries,
  ).toContainEqual(expect.objectContaining({ actor: 'ada', reason: MARKUP }));
  await restore();

  await link(page, 'Undo').click();
  await expect(review(page)).toContainText('Limit: 1.23 → 5');
  await killLeaderDuring(lab, 'site/edit', 'request');
  await apply(page);
  await link(page, 'Done').click();
  await expect(
    page.getByRole('list', { name: 'Versions' }).getByText(MARKUP, { exact: true }),
  ).toBeVisible();
  await expect(page.locator('main img')).toHaveCount(0);
  await restore();
});

test('an alarm is added and listed, and neither editor overwrites the other', async ({ lab }) => {
  const { page } = lab;
  await logIn(lab, 'ada', `configure?tab=alarm&of=${TAG}`);
  await field(page, 'Limit (K)').fill('9 K');
  await field(page, 'Name').fill('too_warm');
  await expect(button(page, 'Use too_warm_2')).toBeVisible();
  await button(page, 'Review').click();
  await expect(review(page)).toContainText('The name too_warm is taken.');
  await field(page, 'Name').fill('quench');
  await button(page, 'Review').click();
  await apply(page);

  await page.getByRole('button', { name: 'Alarms', exact: true }).click();
  await lab.filter('quench');
  await expect(page.getByRole('grid', { name: 'Configured alarms' })).toContainText('above 9 K');
  await page.getByRole('grid').getByRole('link').first().click();
  await field(page, 'Limit (K)').fill('8');
  await button(page, 'Review').click();
  await expect(review(page)).toContainText('Limit: 9 → 8');
  await edit('devices.cryostat-1.tags.cold_head.alarms.quench.limit', 7);
  const theirs = await activeVersion();
  await button(page, 'Apply').click();
  await expect(review(page)).toContainText(
    `${(await versions())[0]?.actor} has changed this while you were editing: Limit is now 7.`,
  );
  expect(await activeVersion()).toBe(theirs);
  await button(page, 'Review').click();
  await expect(review(page)).toContainText('Limit: 7 → 8');

  // A change of something else is kept, and needs only a new confirmation.
  await edit('segments.gas.description', 'Gas store');
  await button(page, 'Apply').click();
  await expect(review(page)).toContainText('Not saved: version');
  await apply(page);
  expect(await labkeeper('site', 'show')).toMatch(
    /Gas store[^]*name = "quench", type = "hi", limit = 8/,
  );
});

test('a link and the Back button ask before they discard a form', async ({ lab }) => {
  const { page } = lab;
  const question = page.getByRole('dialog', { name: 'Unsaved changes' });
  const sidebar = page
    .getByRole('navigation', { name: 'Pages' })
    .getByRole('link', { name: 'Configure' });
  await logIn(lab, 'ada', `tags?of=${TAG}`);
  await link(page, 'Edit tag').click();
  await field(page, 'Title').fill('Head');
  await page.keyboard.press('Escape');
  for (const leave of [() => sidebar.click(), () => page.goBack()]) {
    await leave();
    await question.getByRole('button', { name: 'Keep editing' }).click();
    await expect(field(page, 'Title')).toHaveValue('Head');
    await expect(page).toHaveURL(/configure\?tab=tag/);
  }
  await page.goBack();
  await button(page, 'Discard').click();
  await link(page, 'Edit tag').click();
  await expect(field(page, 'Title')).not.toHaveValue('Head');
  await sidebar.click();
  await expect(page.getByRole('grid', { name: 'Configured alarms' })).toBeVisible();
});

test('a Modbus device is probed and added, and a later probe uses its owner’s connection', async ({
  lab,
}) => {
  const { page } = lab;
  const device = new ModbusDevice();
  const address = await device.start();
  device.registers.writeFloatBE(21.5, 0);
  device.registers.writeUInt16BE(420, 8);
  const row = (name: string) => page.getByRole('listitem', { name, exact: true });
  try {
    await logIn(lab, 'ada', 'devices');
    await link(page, 'Add device').click();
    await field(page, 'Name').fill('bath');
    await field(page, 'Address').fill(address);
    await field(page, 'Registers').fill('17');
    await expect(page.getByText('“17” is not a register.')).toBeVisible();
    await field(page, 'Registers').fill('40005, holding:0-1');
    await expect(page.getByText('40005 is holding:4; holding:0-1 is holding:0..1')).toBeVisible();
    await page.keyboard.press('Enter');
    await expect(row('holding:4')).toContainText('420');
    await expect(row('holding:0')).toContainText('21.5');
    await field(page, 'Registers').fill('');
    await button(page, 'Probe').click();
    // The shortcut of the Tags page does not leave the form.
    await page.keyboard.press('3');
    await expect(row('holding:0')).toContainText('21.5');
    await expect(row('holding:8')).toHaveCount(0);
    await row('holding:0').getByRole('checkbox').check();
    await row('holding:0').getByLabel('Tag name').fill('Température');
    await field(page, 'Name').fill('Bad 2');
    await row('holding:0').getByLabel('Unit').fill('degC');
    await button(page, 'Review').click();
    await expect(review(page)).toContainText('Choose how holding:0 is read.');
    await expect(review(page)).toContainText(
      /“Bad 2” is not a name[^]*“Température” is not a name/,
    );
    await button(page, 'Use temperature').click();
    await field(page, 'Read holding:0 as').selectOption({ label: 'f32: 21.5' });
    // A refused review does not end the probe.
    await field(page, 'Name').fill('cryostat-1');
    await button(page, 'Review').click();
    await expect(review(page)).toContainText('The name cryostat-1 is taken.');
    device.registers.writeFloatBE(22.25, 0);
    await expect(row('holding:0').locator('.reading')).toHaveText('22.25 °C');
    await field(page, 'Name').fill('bath');
    expect(await violations(lab)).toEqual([]);
    await button(page, 'Review').click();
    await expect(review(page)).toContainText('device bath');
    await killLeaderDuring(lab, 'site/edit', 'request');
    await apply(page);
    await restore();
    await link(page, 'Go to the device').click();
    await expect(page.getByRole('region', { name: 'Readings' })).toContainText('22.25');

    const { connections } = device;
    await page.getByRole('main').getByRole('link', { name: 'Configure' }).click();
    await button(page, 'Probe').click();
    await expect(page.getByText('The site already controls this address as bath.')).toBeVisible();
    await row('holding:4').getByRole('checkbox').check();
    await field(page, 'Read holding:4 as').selectOption({ label: 'u16: 420' });
    await row('holding:4').getByLabel('Scale').fill('0,1');
    await expect(row('holding:4').locator('.reading')).toHaveText('42');
    await row('holding:4').getByRole('switch', { name: 'Writable' }).check();
    await field(page, 'Lower limit').fill('5');
    await field(page, 'Upper limit').fill('50');
    expect(device.connections).toBe(connections);
    await button(page, 'Review').click();
    await apply(page);
    await expect.poll(() => labkeeper('get', 'cryo/bath/holding_4')).toMatch(/ 42(\.0*)? /);
    expect(await labkeeper('site', 'show')).toMatch(/holding_4[^]*min = 5(\.0)?, max = 50/);
    expect([...device.functions]).toEqual([3]);
    const { entries } = await getJson<{ entries: { detail?: string; actor: string }[] }>(
      '/api/v1/audit',
    );
    expect(
      entries.filter(({ detail, actor }) => detail === 'ExploreDevice' && actor === 'ada').length,
    ).toBeGreaterThan(0);
  } finally {
    await edit('devices.bath', undefined);
    device.stop();
  }
});

test('a computed tag has a live preview, and a title, digits and a route are edited', async ({
  lab,
}) => {
  const { page } = lab;
  await logIn(lab, 'ada', 'configure?tab=devices');
  await link(page, 'Add computed tag').click();
  await field(page, 'Expression').fill('2 * gas/gas-1/argon');
  await expect(page.getByTestId('preview').locator('.error-text')).toContainText('gas/gas-1/argon');
  await field(page, 'Expression').fill('1 / 3 + 0 * number(gas/gas-1/argon_bottle, bar)');
  await expect(page.getByTestId('preview')).toContainText('0.3333333333');
  await field(page, 'Name').fill('third');
  await button(page, 'Review').click();
  await expect(review(page)).toContainText('third');
  await killLeaderDuring(lab, 'site/edit', 'response');
  await apply(page);
  await restore();

  await link(page, 'Go to the tag').click();
  await link(page, 'Edit tag').click();
  await field(page, 'Title').fill(MARKUP);
  await page.locator('summary', { hasText: 'Display' }).click();
  await field(page, 'Significant digits').fill('40');
  await button(page, 'Review').click();
  await expect(review(page)).toContainText('Significant digits: Type a number from 1 to 15.');
  await field(page, 'Significant digits').fill('2');
  await button(page, 'Review').click();
  await apply(page);
  await link(page, 'Go to the tag').click();
  await expect(lab.panel).toContainText(MARKUP);
  await expect(lab.panel.getByTestId('chosen-value')).toHaveText('0.33');

  await page.goto(`${nodeUrls()[0]}/configure?tab=routes`);
  await link(page, 'Add route').click();
  await field(page, 'Name').fill('on-call');
  await field(page, 'Email').fill('ann@lab.example');
  await button(page, 'Review').click();
  await expect(review(page).locator('.error-text')).toContainText('mail');
  await field(page, 'Email').fill('');
  await field(page, 'Webhook').fill(`${process.env['LABKEEPER_STAGE']}/hook`);
  await field(page, 'Lowest priority').selectOption('critical');
  await button(page, 'Review').click();
  await apply(page);
  await link(page, 'Done').click();
  await link(page, 'on-call').click();
  await button(page, 'Remove').click();
  await expect(review(page)).toContainText('Remove route on-call');
  await apply(page);
});

test('an alarm on a switch offers its states, and a click on a row opens a device', async ({
  lab,
}) => {
  const { page } = lab;
  await edit('devices.chiller-1.tags.lid', { register: 'discrete:90', type: 'bool' });
  try {
    await logIn(lab, 'ada', 'configure?tab=tag&of=cryo/chiller-1/lid');
    await expect(page.getByRole('switch', { name: 'Writable' })).toBeDisabled();
    await expect(field(page, 'Unit')).toHaveCount(0);
    await field(page, 'Labels').fill(await page.locator('textarea + p samp').innerText());
    expect(await violations(lab)).toEqual([]);
    await button(page, 'Review').click();
    await apply(page);

    await link(page, 'Go to the tag').click();
    await link(page, 'Add alarm').click();
    await expect(field(page, 'Value').getByRole('option')).toContainText(['closed', 'open']);
    await field(page, 'Value').selectOption({ label: 'open' });
    await button(page, 'Review').click();
    await expect(button(page, 'Apply')).toBeEnabled();

    // The form and its question disappear with the tag.
    await link(page, 'Devices').click();
    await button(page, 'Discard').click();
  } finally {
    await edit('devices.chiller-1.tags.lid', undefined);
  }

  await page
    .getByRole('row', { name: /chiller-1/ })
    .getByRole('gridcell')
    .first()
    .click();
  await expect(page).toHaveURL(/devices\?of=cryo(\/|%2F)chiller-1/);
});

test('an engineer of one area can neither edit nor probe', async ({ lab }) => {
  const { page } = lab;
  await logIn(lab, 'erin', `configure?tab=alarm&of=${TAG}/too_warm`);
  await expect(review(page)).toContainText('Needs the role engineer for the whole site.');
  await expect(button(page, 'Review')).toBeDisabled();
  const baseVersion = await activeVersion();
  expect(
    await statusOfOwnRequest(page, 'site/edit', {
      baseVersion,
      edits: [{ path: ['site', 'name'], json: '"Mine"' }],
    }),
  ).toBe(403);
  expect(await statusOfOwnRequest(page, 'site/explore', { json: '{}' })).toBe(403);
  expect(await activeVersion()).toBe(baseVersion);
});

test('a site file is warned of edits, pulls them with its comments, and switches editing off', async ({
  lab,
}) => {
  const { page } = lab;
  const folder = await mkdtemp(join(tmpdir(), 'labkeeper-pull-'));
  const file = join(folder, 'site.toml');
  const text = (await labkeeper('site', 'show'))
    .replace('limit = 50.0, ', 'limit = 50, ')
    .replace('[segments.cryo]', '# Ask Ann.\n$&');
  await writeFile(file, text);
  await edit('devices.magnet-1.tags.helium_level.alarms.low.limit', 45.5);
  await expect(labkeeper('site', 'apply', file, '--yes')).rejects.toThrow(
    /undoes an edit in the browser[^]*site pull/,
  );
  expect(await labkeeper('site', 'pull', file)).toContain('limit: 50 -> 45.5');
  expect(await readFile(file, 'utf8')).toBe(text.replace('limit = 50, ', 'limit = 45.5, '));
  expect(await labkeeper('site', 'apply', file, '--yes')).toContain('no changes');

  await logIn(lab, 'ada', `configure?tab=tag&of=${TAG}`);
  await field(page, 'Title').fill('Head');
  await button(page, 'Review').click();
  await expect(button(page, 'Apply')).toBeEnabled();
  await writeFile(file, text.replace('[site]', '$&\nbrowser_editing = false'));
  await labkeeper('site', 'apply', file, '--yes', '--overwrite');
  await button(page, 'Apply').click();
  await expect(review(page).getByRole('alert')).toContainText(
    'this site is configured only through its site.toml',
  );
  await expect(button(page, 'Review')).toBeDisabled();
  expect(await labkeeper('site', 'show')).not.toContain('"Head"');
  await writeFile(file, text);
  await labkeeper('site', 'apply', file, '--yes');
  await rm(folder, { recursive: true });
});

test('the first values do not wait for the editors, which can be opened on another node', async ({
  lab,
}) => {
  const { page } = lab;
  const { leader, nodes } = await cluster();
  const follower = nodes.find(({ name }) => name !== leader);
  let resolve = () => {};
  const isDead = new Promise<void>((done) => (resolve = done));
  await page.route(`${follower?.http}/assets/editors-*.js`, (route) =>
    isDead.then(() => route.continue()),
  );
  await logIn(lab, 'ada', `tags?of=${TAG}`, follower?.http);
  await expect(lab.panel.getByTestId('chosen-value')).toHaveText(/\d/);
  await inject('fail', follower?.name ?? '');
  resolve();
  await lab.panel.getByRole('link', { name: 'Change' }).first().click();
  await button(page, 'Open on the leader').click();
  await expect(field(page, 'Limit (K)')).toHaveValue('5');
  await restore();
});
