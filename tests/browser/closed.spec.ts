// A site with authentication: login, the controls that each role gets, and credential expiry.
// The browser trusts only the site's CA.

import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect } from 'node:tls';
import { chromium, type Locator } from '@playwright/test';
import { violations } from './axe';
import { expect, LabPage, test } from './lab-page';
import {
  getJson,
  cluster,
  leaderAndFollower,
  nodeUrls,
  restore,
  inject,
  WRITABLE_TAG,
} from './nodes';
import { trustCertificate } from './users';

const NODE = nodeUrls()[0] as string;
const {
  LABKEEPER_TOKEN: ADMIN = '',
  LABKEEPER_VIEW: REMOTE_VIEW = '',
  NODE_EXTRA_CA_CERTS: CA = '',
} = process.env;
const PASSWORD = 'ein Pferd läuft 🐎';
const TWO_PERSON_TAG = 'cryo/source-1/voltage';
const LABELLED_TAG = 'cryo/source-1/mode';
const [CRYO_ALARM, GAS_ALARM] = ['cryo/cryostat-1/shield/range', 'gas/gas-1/argon_bottle/low'];

test.use({
  isRefused: true,
  launchOptions: trustCertificate(new X509Certificate(readFileSync(CA))),
});

const send = (token: string, path: string, body: object) =>
  fetch(`${NODE}/api/v1/${path}`, {
    method: 'POST',
    headers: { authorization: `Bearer ${token}` },
    body: JSON.stringify(body),
  });

async function asAdmin(path: string, body: object): Promise<{ token: string }> {
  const response = await send(ADMIN, path, body);
  expect(response.status, await response.clone().text()).toBe(200);
  return (await response.json()) as { token: string };
}

const addUser = (name: string, ...grants: string[]) =>
  asAdmin('people', { name, grants, password: PASSWORD });
const loginDialog = ({ page }: LabPage) => page.getByRole('dialog', { name: 'Log in' });
const button = (container: Pick<Locator, 'getByRole'>, name: string | RegExp) =>
  container.getByRole('button', { name, exact: true });
const tokenOf = ({ page }: LabPage) => page.evaluate(() => Object.values(sessionStorage).join());

async function fill(form: Locator, fields: Record<string, string>): Promise<void> {
  for (const [label, text] of Object.entries(fields))
    await form.getByLabel(label, { exact: true }).fill(text);
  await form.page().keyboard.press('Enter');
}

/** Creates a user and logs in. */
async function logInAsNew(
  lab: LabPage,
  name: string,
  grant: string,
  at = '',
  node = NODE,
): Promise<void> {
  await addUser(name, grant);
  await lab.page.goto(`${node}/${at}`);
  await fill(loginDialog(lab), { Name: name, Password: PASSWORD });
  await lab.isLive();
}

async function review(lab: LabPage, value: string): Promise<void> {
  await button(lab.panel, /^Set/).click();
  await fill(lab.panel, { 'New value': value });
}

/**
 * Checks the fonts, accessibility in both themes, and that the page fits a phone.
 * `LABKEEPER_PICTURES` names a folder for screenshots.
 */
async function checkLayout(lab: LabPage, label: string): Promise<void> {
  const folder = process.env['LABKEEPER_PICTURES'];
  await lab.usesOwnFonts();
  for (const [colorScheme, width] of [
    ['dark', 360],
    ['light', 1280],
  ] as const) {
    await lab.page.emulateMedia({ colorScheme });
    await lab.page.setViewportSize({ width, height: 720 });
    expect(await violations(lab), label).toEqual([]);
    expect(await lab.page.evaluate(() => document.documentElement.scrollWidth), label).toBe(width);
    if (folder) await lab.page.screenshot({ path: `${folder}/closed-${label}-${width}.png` });
  }
}

test('only the login is shown at first; a session survives reloads, reaches new tabs, never leaks, and ends in all tabs', async ({
  lab,
}) => {
  const { page } = lab;
  const urls: string[] = [];
  page.on('request', (request) => urls.push(request.url()));
  page.on('websocket', (socket) => urls.push(socket.url()));
  await addUser('bob', 'operator');
  await page.goto(`${NODE}/trends?of=${WRITABLE_TAG}`);
  await expect(loginDialog(lab).getByRole('heading')).toContainText('lab-a');
  await expect(loginDialog(lab).getByLabel('Name')).toBeFocused();
  await page.keyboard.press('Escape');
  await fill(loginDialog(lab), { Name: 'bob', Password: 'not his password' });
  await expect(loginDialog(lab).getByRole('alert')).toContainText('LAB8005');
  await checkLayout(lab, 'login');
  expect(urls.filter((url) => /\/api\/v1\/(?!access\/)/.test(url))).toEqual([]);
  await fill(loginDialog(lab), { Password: PASSWORD });
  await lab.isLive();
  await page.getByRole('button', { name: 'Export' }).click();
  expect(await lab.saved('Save CSV')).toContain(WRITABLE_TAG);
  await page.reload();
  await lab.isLive();
  const second = new LabPage(await page.context().newPage());
  await second.open(NODE);

  const token = await tokenOf(lab);
  expect(token).toMatch(/^lk_s_/);
  const logs = await Promise.all((await cluster()).nodes.map(({ name }) => inject('log', name)));
  expect(JSON.stringify([urls, logs, await page.context().storageState()]).includes(token)).toBe(
    false,
  );

  await button(page, /^bob/).click();
  await button(page, 'Log out').click();
  await expect(page.getByRole('main')).toHaveCount(0);
  await expect(loginDialog(second)).toBeVisible();
  // The tabs lock before the logout is sent.
  await expect.poll(async () => (await send(token, 'access/renew', {})).status).toBe(401);
});

test('wrong passwords are rate-limited, but do not lock the account', async ({ lab }) => {
  await addUser('carl', 'viewer');
  await lab.page.goto(NODE);
  const attempt = async (Password: string) => {
    // The form ignores Enter until it has handled the previous response.
    await expect(button(loginDialog(lab), 'Log in')).toBeEnabled();
    const [response] = await Promise.all([
      lab.page.waitForResponse('**/access/login'),
      fill(loginDialog(lab), { Name: 'carl', Password }),
    ]);
    return response.status();
  };
  await expect.poll(() => attempt('not his password'), { intervals: [0] }).toBe(429);
  await expect(loginDialog(lab).getByRole('alert')).toContainText('LAB8006');
  await expect.poll(() => attempt(PASSWORD)).toBe(200);
  await lab.isLive();
});

test('a viewer sees every page with disabled controls and the reason, and the site refuses writes too', async ({
  lab,
}) => {
  test.slow();
  await logInAsNew(lab, 'vera', 'viewer', `tags?of=${WRITABLE_TAG}`);
  await expect(button(lab.panel, /^Set/)).toBeDisabled();
  await expect(lab.panel.getByTestId('lack')).toHaveText(
    'Needs the role operator for chiller-1. You have: viewer.',
  );
  expect(
    (await send(await tokenOf(lab), 'commands', { tag: WRITABLE_TAG, value: { number: 19 } }))
      .status,
  ).toBe(403);
  await checkLayout(lab, 'viewer');
  for (const at of await lab.pages()) {
    await lab.goTo(at);
    expect(await violations(lab), at).toEqual([]);
  }
  await expect(button(lab.page, 'Add a user')).toHaveCount(0);
  await lab.goTo('Audit');
  await expect(lab.page.getByTestId('chain')).toContainText('Only your own');
  await lab.goTo('Cluster');
  const drain = button(lab.page, 'Drain').first();
  await expect(drain).toBeDisabled();
  await expect(drain).toHaveAttribute('title', /engineer for the whole site/);
  await asAdmin('people/change', { name: 'vera', grants: ['engineer'] });
  await expect(drain).toBeEnabled();
  await expect(button(lab.page, 'Remove').first()).toBeDisabled();
});

test('an operator of one segment can act there, and elsewhere only set safe values', async ({
  lab,
}) => {
  for (const alarm of [CRYO_ALARM, GAS_ALARM]) await inject('raise', alarm);
  await logInAsNew(lab, 'olga', 'operator@segment/cryo', `tags?of=${WRITABLE_TAG}`);
  await review(lab, '19.5');
  await button(lab.panel, /^Confirm/).click();
  await lab.isVerified();
  await lab.open(NODE, 'tags?of=magnet/magnet-1/current');
  await expect(button(lab.panel, /^Set/)).toBeDisabled();
  await button(lab.panel, /^To the safe value/).click();
  await button(lab.panel, /^Confirm/).click();
  await lab.isVerified();
  await lab.goTo('Alarms');
  const row = (alarm: string) => lab.page.locator(`[data-alarm="${alarm}"]`);
  await expect(button(row(GAS_ALARM), 'Acknowledge')).toBeDisabled();
  await button(row(CRYO_ALARM), 'Acknowledge').click();
  await expect(row(CRYO_ALARM)).toContainText('by olga');
});

test('a two-person tag is written after another user has countersigned', async ({ lab }) => {
  await addUser('second', 'operator');
  await logInAsNew(lab, 'first', 'operator', `tags?of=${TWO_PERSON_TAG}`);
  await review(lab, '120');
  await button(lab.panel, /^Select/).click();
  const form = lab.panel.getByRole('form', { name: 'Countersign' });
  await fill(form, { Name: 'first', Password: PASSWORD });
  await expect(form.getByRole('alert')).toContainText('LAB8022');
  await expect(button(lab.panel, /^Confirm/)).toBeDisabled();
  await checkLayout(lab, 'countersign');
  await fill(form, { Name: 'second', Password: PASSWORD });
  await expect(lab.panel.getByTestId('second')).toHaveText(
    /first has selected 120 V\.\s+second has countersigned/,
  );
  await button(lab.panel, /^Confirm/).click();
  await lab.isVerified();
  const loggedIn = async () => {
    const { tokens } = await getJson<{ tokens: { person: string }[] }>('/api/v1/tokens');
    return tokens
      .map(({ person }) => person)
      .filter((person) => ['first', 'second'].includes(person));
  };
  await expect.poll(loggedIn).toEqual(['first']);
});

test('an admin manages users and tokens, revokes a token in use, and finds it all authenticated in the audit log', async ({
  lab,
  browser,
}) => {
  test.slow();
  const { page } = lab;
  const row = (table: string, text: string) =>
    page.getByRole('table', { name: table }).getByRole('row').filter({ hasText: text });
  const form = page.getByRole('main').getByRole('form');
  const submit = async (
    container: Pick<Locator, 'getByRole'>,
    verb: string,
    fields: Record<string, string>,
  ) => {
    await button(container, verb).click();
    await fill(form, fields);
    await expect(form).toHaveCount(0);
  };
  await logInAsNew(lab, 'ada', 'admin', 'people');
  await button(page, 'Add a user').click();
  await fill(form, {
    Name: 'nina',
    Grants: 'operater',
    'New password': PASSWORD,
    'Repeat password': 'another one',
  });
  await expect(form.getByRole('alert')).toContainText('differ');
  await fill(form, { 'Repeat password': PASSWORD });
  await expect(form.getByRole('alert')).toContainText('LAB8015');
  await checkLayout(lab, 'people');
  await fill(form, { Grants: 'operator@segment/cryo, acknowledge' });
  await expect(row('Users', 'nina')).toContainText('operator@segment/cryo');
  await submit(row('Users', 'nina'), 'Change grants', { Grants: 'engineer' });
  await submit(row('Users', 'nina'), 'Set password', {
    'New password': 'quite another',
    'Repeat password': 'quite another',
  });
  await submit(row('Users', 'nina'), 'Disable', { Reason: 'has left' });
  await expect(row('Users', 'nina')).toContainText(/engineer\s+disabled/);
  await submit(row('Users', 'nina'), 'Remove', { Reason: '' });
  await expect(row('Users', 'nina')).toHaveCount(0);
  await submit(page, 'Change your password', {
    Password: PASSWORD,
    'New password': 'quite another',
    'Repeat password': 'quite another',
  });

  await submit(page, 'Create a site token', { Label: 'wall', Grants: 'viewer' });
  const Token = await page
    .getByRole('region', { name: 'The new token' })
    .locator('code')
    .innerText();
  const kiosk = new LabPage(await browser.newPage());
  await kiosk.page.goto(`${nodeUrls()[1]}/?kiosk=1`);
  await button(loginDialog(kiosk), 'With a token').click();
  await fill(loginDialog(kiosk), { Token });
  await kiosk.isLive();
  // A power cut clears the session storage.
  await kiosk.page.evaluate(() => sessionStorage.clear());
  await kiosk.page.reload();
  await kiosk.isLive();
  expect((await send(Token, 'cluster/drain', { node: 'lab-a' })).status).toBe(403);
  await submit(row('Tokens', 'wall'), 'Revoke', { Reason: 'sold' });
  await expect(loginDialog(kiosk).getByRole('status')).toContainText('revoked');
  await expect(kiosk.link).toHaveText('Not logged in');
  await kiosk.page.close();

  await lab.goTo('Audit');
  await expect(page.getByTestId('chain')).toHaveText('✓ Chain checked');
  await lab.filter('is:refused LAB8004');
  await expect(lab.rows.first()).toContainText('✓');
  await lab.filter('by:ada');
  await lab.rows.first().click();
  await expect(page.getByRole('complementary')).toContainText(
    /Credential\s*password\s*From\s*127\./,
  );
  await checkLayout(lab, 'audit');
});

test('a read-only viewer sees values, curves and alarms, but no controls or user names', async ({
  lab,
}) => {
  test.slow();
  const { page } = lab;
  const refused: string[] = [];
  page.on('response', (response) => response.status() >= 400 && refused.push(response.url()));
  await inject('raise', GAS_ALARM);
  await page.goto(REMOTE_VIEW);
  await fill(loginDialog(lab), {
    Token: (await asAdmin('tokens', { label: 'guests', ofSite: true, grants: ['viewer'] })).token,
  });
  await expect(page.getByTestId('notice-remote')).toContainText(/Telemetry only\s+As of \d\d:/);
  expect(await lab.pages()).toEqual(['Overview', 'Screens', 'Tags', 'Trends', 'Alarms', 'Cluster']);
  const cards = [{ type: 'setpoint', tag: WRITABLE_TAG }, { type: 'alarms' }];
  await asAdmin('screens/save', {
    name: 'hall',
    screen: { title: 'Hall', cards },
    id: crypto.randomUUID(),
  });
  const pages = [
    ['screens/hall', '', /Hall.*°C.*Argon bottle/is],
    ['overview', '', /Argon bottle.*18\.00/is],
    ['tags', WRITABLE_TAG, /°C/],
    ['trends', LABELLED_TAG, /Highest.*standby/s],
    ['alarms', GAS_ALARM, /Raised/],
    ['cluster', '', /Segment owners/],
  ] as const;
  for (const [at, of, expectedText] of pages) {
    await lab.open(REMOTE_VIEW, `${at}?of=${of}`);
    await expect(page.getByRole('main')).toContainText(expectedText);
    await expect(page.getByRole('main')).not.toContainText('olga');
    await expect(
      button(page, /^(Set|Acknowledge|Shelve|Drain|Remove|Take control|Edit|Add to screen)\b/),
    ).toHaveCount(0);
    await checkLayout(lab, `guest-${at.split('/')[0]}`);
  }
  expect(refused).toEqual([]);
  expect([404, 405]).toContain(
    await page.evaluate(
      async () => (await fetch('api/v1/commands', { method: 'POST', body: '{}' })).status,
    ),
  );
});

test('a page from another origin is refused over HTTP and WebSocket, even with a token', async ({
  page,
}) => {
  await page.goto(`${process.env['LABKEEPER_STAGE']}/`);
  const outcomes = await page.evaluate(
    ([node, token]) =>
      Promise.all([
        fetch(`${node}/api/v1/tags`, { headers: { authorization: `Bearer ${token}` } }).then(
          () => 'answered',
          () => 'refused',
        ),
        new Promise((end) =>
          Object.assign(new WebSocket(`${node}/api/v1/live`), {
            onopen: () => end('opened'),
            onerror: () => end('refused'),
          }),
        ),
        fetch(`${node}/ca.crt`, { mode: 'no-cors' }).then(() => 'reached'),
      ]),
    [NODE, ADMIN],
  );
  expect(outcomes).toEqual(['refused', 'refused', 'reached']);
});

test('a browser that trusts only one node is offered the site’s certificate', async () => {
  const { hostname: host, port } = new URL(NODE);
  const socket = connect({ host, port: Number(port) });
  await once(socket, 'secureConnect');
  const options = trustCertificate(socket.getPeerX509Certificate() as X509Certificate);
  socket.destroy();
  const browser = await chromium.launch(options);
  try {
    const lab = new LabPage(await browser.newPage());
    await logInAsNew(lab, 'hasty', 'viewer');
    const link = lab.page.getByTestId('notice-trust').getByRole('link');
    const offered = new X509Certificate(
      await (await fetch((await link.getAttribute('href')) ?? '')).text(),
    );
    await expect(link).toContainText(offered.fingerprint256);
    await checkLayout(lab, 'trust');
  } finally {
    await browser.close();
  }
});

test('turning authentication off closes the login dialog, and turning it on opens the dialog again', async ({
  lab,
}) => {
  await lab.page.goto(NODE);
  await expect(loginDialog(lab)).toBeVisible();
  await asAdmin('access', { closed: false, reason: 'an old script' });
  await lab.isLive().finally(() => asAdmin('access', { closed: true }));
  await expect(loginDialog(lab)).toBeVisible();
});

test.describe('while nodes die', () => {
  test.use({ expectsNodeFailures: true });
  test.afterEach(restore);

  test('a session survives its leader, and moves to another node with a single-use ticket', async ({
    lab,
    browser,
  }) => {
    test.slow();
    const { page } = lab;
    await logInAsNew(
      lab,
      'fred',
      'operator',
      `tags?of=${WRITABLE_TAG}`,
      (await leaderAndFollower()).leader,
    );
    const origin = new URL(page.url()).origin;
    await inject('fail', (await cluster()).leader);
    await expect(page.getByTestId('notice-switched')).toContainText('Now on');
    await review(lab, '21');
    await button(lab.panel, /^Confirm/).click();
    await lab.isVerified();
    await expect(page.getByTestId('notice-trust')).toHaveCount(0);

    const [login] = await Promise.all([
      page.waitForRequest('**/access/login'),
      page.getByTestId('notice-origin').getByRole('link').click(),
    ]);
    await lab.isLive();
    expect(page.url()).not.toMatch(new RegExp(`^${origin}/|#`));
    await page.reload();
    await expect(button(page, /^fred/)).toBeVisible();
    await expect(lab.panel).toContainText(/\b21\s°C/);

    const secondVisitor = new LabPage(await browser.newPage());
    await secondVisitor.page.goto(`${page.url()}#ticket=${login.postDataJSON().ticket}`);
    await expect(loginDialog(secondVisitor).getByRole('status')).toContainText(
      'the link was already used',
    );
    await secondVisitor.page.close();
  });
});

// This test must be last, because it leaves the site's clock an hour ahead.
test('an idle session warns, is renewed by a click, and keeps its drafts only for the same user', async ({
  lab,
}) => {
  test.slow();
  const { page } = lab;
  await logInAsNew(lab, 'ida', 'operator', `tags?of=${WRITABLE_TAG}`);
  await button(lab.panel, /^Set/).click();
  await lab.panel.getByLabel('New value').fill('22.5');
  await inject('pass', '29');
  await button(page.getByTestId('notice-idle'), 'Stay logged in').click();
  await expect(page.getByTestId('notice-idle')).toHaveCount(0);
  await inject('pass', '31');
  await expect(loginDialog(lab).getByLabel('Name')).toHaveValue('ida');
  await checkLayout(lab, 'ended');
  await fill(loginDialog(lab), { Password: PASSWORD });
  await lab.isLive();
  await expect(lab.panel.getByLabel('New value')).toHaveValue('22.5');

  await addUser('next', 'operator');
  await asAdmin('tokens/revoke', { person: 'ida' });
  await fill(loginDialog(lab), { Name: 'next', Password: PASSWORD });
  await expect(button(lab.panel, 'Set …')).toBeEnabled();
});
