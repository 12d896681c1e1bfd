// Logins through an OpenID Connect provider: in the web UI, behind a proxy, from the CLI and from
// Python. Also tokens that must be refused, and a provider that is down during a failover.

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Page } from '@playwright/test';
import { createProxyServer } from 'httpxy';
import { violations } from './axe';
import { CLIENT_ID, CLIENT_SECRET, IdentityProvider } from './identity-provider';
import { expect, LabPage, test } from './lab-page';
import { cluster, getJson, inject, nodeUrls, post } from './nodes';
import { labkeeper, logIn, siteWithUsers } from './users';

const [NODE = '', OTHER_NODE = ''] = nodeUrls();
const { LABKEEPER_BIN = '', LABKEEPER_PYTHON = '' } = process.env;
const TAG = 'cryo/source-1/voltage';

test.use(siteWithUsers());

const provider = new IdentityProvider();
const children: ChildProcess[] = [];
/** A proxy with a path prefix. It sends the end of a login to another node than its start. */
const forwarder = createProxyServer({});
const proxy = createServer((request, response) => {
  request.url = request.url?.replace('/lab/', '/');
  const target = (request.url?.endsWith('/oidc/finish') ? OTHER_NODE : NODE).replace(
    'https:',
    'http:',
  );
  forwarder.web(request, response, { target }).catch(() => response.destroy());
});
let proxyUrl = '';

/** Starts a program. `output` collects both of its streams. */
function run(program: string, args: string[], env: object = {}, input = '') {
  const child = spawn(program, args, { env: { ...process.env, ...env } });
  const result = {
    output: '',
    status: once(child, 'close').then(([status]) => status as number),
  };
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (data) => (result.output += data));
  child.stdin.end(input);
  children.push(child);
  return result;
}

const button = (page: Page, name: string | RegExp) =>
  page.getByRole('button', { name, exact: true });
const loginError = (page: Page) => page.getByRole('dialog', { name: 'Log in' }).getByRole('alert');

async function logInAs(page: Page, account: string): Promise<void> {
  await button(page, 'Log in with the institute').click();
  await page.getByLabel('Account').fill(account);
  await button(page, 'Continue').click();
}

test.beforeAll(async () => {
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  proxyUrl = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/lab`;
  const { redirect_uris: advertised } = JSON.parse(await labkeeper('oidc', 'show', '--json')) as {
    redirect_uris: string[];
  };
  await provider.start([...advertised, ...[...nodeUrls(), proxyUrl].map((url) => `${url}/oidc`)]);
  provider.groups = {
    ada: ['/lab/cryo', '/choir'],
    bob: ['/lab/cryo'],
    guest: ['/choir'],
  };
  const set = run(
    LABKEEPER_BIN,
    ['oidc', 'set', provider.issuer, '--client-id', CLIENT_ID, '--label', 'the institute'],
    {},
    CLIENT_SECRET,
  );
  expect(await set.status, set.output).toBe(0);
  expect(await labkeeper('oidc', 'grant', '/lab/cryo', 'operator@segment/cryo')).toContain(
    '/lab/cryo: operator@segment/cryo',
  );
});

test.afterAll(() => {
  for (const child of children) child.kill('SIGKILL');
  provider.stop();
  proxy.close();
  proxy.closeAllConnections();
});

test('an admin maps a group, and its member is not the local user with the same name', async ({
  lab,
  browser,
}) => {
  await logIn(lab, 'ada', 'people');
  const guest = await browser.newPage();
  await guest.goto(`${NODE}/`);
  await logInAs(guest, 'guest');
  await expect(loginError(guest)).toContainText(
    /LAB8027 .* "groups" lists "\/choir"; these claims arrived: .*"preferred_username"/,
  );
  expect(await violations(new LabPage(guest))).toEqual([]);

  await button(lab.page, 'Add a group').click();
  await lab.page.getByLabel('Group', { exact: true }).fill('/choir');
  await lab.page.getByLabel('Grants', { exact: true }).fill('viewer');
  await lab.page.keyboard.press('Enter');
  await expect(lab.page.getByRole('table', { name: 'Groups' })).toContainText('/choir');
  await logInAs(guest, 'ada');
  await expect(button(guest, /^ada-2/)).toBeVisible();
  const users = lab.page.getByRole('table', { name: 'Users' });
  await expect(users.getByRole('row', { name: 'ada-2' })).toContainText(
    /viewer, operator@segment\/cryo\s*oidc/,
  );
  await guest.close();

  const shown = JSON.stringify([
    await getJson('/api/v1/oidc'),
    await getJson('/api/v1/audit?limit=1000'),
  ]);
  expect(shown).toContain(`provider ${provider.issuer}`);
  expect(shown).not.toContain(CLIENT_SECRET);
});

test('each wrong token is refused, and a new key works at once', async ({ lab: { page } }) => {
  await page.goto(`${NODE}/`);
  const oldKey = provider.key;
  provider.rotateKey();
  for (const [forged, reason] of [
    [{ claims: { iss: `${provider.issuer}/other` } }, 'another issuer'],
    [{ claims: { aud: 'another-client' } }, 'another audience'],
    [{ claims: { nonce: 'another-nonce' } }, 'wrong nonce'],
    [{ claims: { exp: Math.round(Date.now() / 1_000) - 120 } }, 'has expired'],
    [{ key: oldKey }, "not signed by any of the provider's current keys"],
  ] as const) {
    provider.forged = forged;
    await logInAs(page, 'bob');
    await expect(loginError(page)).toContainText(new RegExp(`LAB8026 .*${reason}`));
  }
  provider.forged = undefined;
  await button(page, 'Log in with the institute').click();
  await button(page, 'Deny').click();
  await expect(loginError(page)).toContainText('access_denied');
  expect(await labkeeper('user', 'ls')).not.toContain('bob');
  await logInAs(page, 'bob');
  await expect(button(page, /^bob/)).toBeVisible();
});

test('a link with the code of another login does not log in, and no login returns to a foreign address', async ({
  lab: { page },
}) => {
  await page.goto(`${NODE}/`);
  await button(page, 'Log in with the institute').click();
  await page.getByLabel('Account').waitFor();
  await page.goto(`${NODE}/oidc?code=other&state=other`);
  await expect(loginError(page)).toContainText(
    'LAB8026 this browser tab has not started the login',
  );
  const body = JSON.stringify({ redirectUri: 'https://elsewhere.test/oidc' });
  expect(
    await (await fetch(`${NODE}/api/v1/access/oidc/start`, { method: 'POST', body })).text(),
  ).toContain('not an address of this site');
});

test('behind a proxy, a login ends at another node and returns to its page', async ({
  lab: { page },
}) => {
  await page.goto(`${proxyUrl}/alarms?filter=cryo`);
  await logInAs(page, 'bob');
  await expect(button(page, /^bob/)).toBeVisible();
  await expect(page.getByRole('heading', { level: 1 })).toHaveText('Alarms');
  expect(page.url()).toBe(`${proxyUrl}/alarms?filter=cryo`);
});

test('the CLI and Python log in with a code, and a second user countersigns in the browser', async ({
  lab,
}) => {
  const { page } = lab;
  const folder = await mkdtemp(join(tmpdir(), 'labkeeper-login-'));
  const env = (user: string) => ({
    LABKEEPER_TOKEN: '',
    LABKEEPER_CREDENTIALS: join(folder, `${user}.toml`),
  });
  for (const [account, program, ...args] of [
    ['bob', LABKEEPER_BIN],
    ['ada', LABKEEPER_PYTHON, '-m', 'labkeeper'],
  ] as const) {
    const login = run(program, [...args, 'login', '--browser'], env(account));
    await expect.poll(() => login.output).toContain('waiting');
    const [, url = '', code = ''] = /open (\S+) .* code (\S+)/.exec(login.output) ?? [];
    await page.goto(url);
    await logInAs(page, account);
    await page.getByLabel('Code').fill(code.toLowerCase());
    await button(page, 'Approve').click();
    expect(await login.status, login.output).toBe(0);
    expect(await readFile(env(account).LABKEEPER_CREDENTIALS, 'utf8')).toContain('lk_s_');
    // The second user stays logged in.
    if (account === 'bob') await page.evaluate(() => sessionStorage.clear());
  }
  const set = run(
    LABKEEPER_BIN,
    ['set', TAG, '120', '--select', '--yes', '--wait', 'verified'],
    env('bob'),
  );
  await page.goto(new URL(`tags?of=${TAG}`, page.url()).href);
  await button(page, 'Countersign as ada-2').click();
  expect(await set.status, set.output).toBe(0);
  expect(await labkeeper('get', TAG)).toContain('120');
  expect(await labkeeper('audit', 'ls', '--json')).toMatch(/"proof":\s*"oidc"/);
  await rm(folder, { recursive: true });
});

// This test must be last, because it leaves a node dead.
test('without the provider, a session survives a failover and a local admin logs in', async ({
  lab,
  browser,
}) => {
  const { leader, nodes } = await cluster();
  const survivor = nodes.find(({ name }) => name !== leader)?.http.replace('http:', 'https:');
  await lab.page.goto(`${survivor}/people`);
  await logInAs(lab.page, 'bob');
  await lab.isLive();
  const admin = new LabPage(await browser.newPage());
  await post('oidc/group', { group: '/lab/cryo', grants: ['engineer'] }, {});
  provider.isDown = true;
  await inject('fail', leader);
  await expect.poll(async () => (await cluster()).leader || leader).not.toBe(leader);
  await lab.page.reload();
  await expect(lab.page.getByRole('main')).toContainText('You have: engineer.');
  await button(lab.page, 'Create a token').click();
  await lab.page.getByLabel('Label').fill('night-scan');
  await lab.page.keyboard.press('Enter');
  await expect(lab.page.getByRole('main')).toContainText('lk_pat_');

  await admin.page.goto(`${survivor}/`);
  await button(admin.page, 'Log in with the institute').click();
  await expect(loginError(admin.page)).toContainText(
    /LAB8025 .*local users and existing sessions still work/s,
  );
  await logIn(admin, 'ada', '', survivor);
  await admin.page.close();
});
