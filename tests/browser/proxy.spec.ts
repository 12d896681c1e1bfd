// The UI under a path of a reverse proxy that is set up like nginx in docs/guides/secure.md, and
// other cases in which it cannot reach the leader.

import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { createProxyServer } from 'httpxy';
import { expect, LabPage, test } from './lab-page';
import {
  cluster,
  isMock,
  leaderAndFollower,
  post,
  restore,
  setpointAt,
  inject,
  WRITABLE_TAG,
} from './nodes';

const PATH = '/behind/a/proxy';

let server: Server | undefined;

/**
 * Starts a proxy for a node, and returns its URL. No node advertises that origin, so the other
 * nodes refuse its pages.
 */
async function startProxy(node: string): Promise<string> {
  const proxy = createProxyServer({ target: node });
  const stripPath = (url = '') => url.replace(PATH, '');
  const web = createServer((request, response) => {
    if (!request.url?.startsWith(`${PATH}/`)) return response.writeHead(404).end('not of the lab');
    request.url = stripPath(request.url);
    return proxy.web(request, response);
  });
  server = web;
  web.on('upgrade', (request, socket, head) => {
    request.url = stripPath(request.url);
    // Destroy the socket when the page goes away.
    proxy.ws(request, socket, {}, head).catch(() => socket.destroy());
  });
  await new Promise<void>((listening) => web.listen(0, '127.0.0.1', listening));
  return `http://127.0.0.1:${(web.address() as AddressInfo).port}${PATH}`;
}

test.afterEach(() => {
  server?.close();
  server?.closeAllConnections();
});

test('all initial requests go to the proxy’s path', async ({ lab }) => {
  const url = await startProxy((await leaderAndFollower()).leader);
  const requests: string[] = [];
  lab.page.on('request', (request) => requests.push(request.url()));
  lab.page.on('websocket', (socket) => requests.push(socket.url().replace('ws:', 'http:')));
  await lab.open(url, '');
  // Later, the UI also calls the nodes at their advertised addresses.
  const initialRequests = requests.slice(
    0,
    1 + requests.findIndex((each) => each.endsWith('/api/v1/live')),
  );
  expect(initialRequests.filter((each) => !each.startsWith(`${url}/`))).toEqual([]);
  expect(initialRequests.some((each) => each.endsWith('/api/v1/live'))).toBe(true);
});

test('a deep link works behind the proxy', async ({ lab }) => {
  await lab.open(await startProxy((await leaderAndFollower()).leader), `tags?of=${WRITABLE_TAG}`);
  await expect(lab.panel).toContainText(WRITABLE_TAG);
  await lab.usesOwnFonts();
});

test('a screen opens, and opens again after a reload, behind the proxy', async ({ lab }) => {
  test.skip(isMock, 'the mock has no screens');
  await post('screens/save', {
    name: 'stand',
    screen: { cards: [{ type: 'value', tag: WRITABLE_TAG }] },
    id: crypto.randomUUID(),
  });
  const url = await startProxy((await leaderAndFollower()).leader);
  await lab.open(url, '');
  await lab.page.getByRole('navigation').getByRole('link', { name: 'stand' }).click();
  await lab.page.reload();
  await expect(lab.page.getByRole('article').getByTestId('value')).toHaveText(/\d/);
  await expect(lab.page).toHaveURL(`${url}/screens/stand`);
  await lab.usesOwnFonts();
});

test.describe('a page that reaches only one follower', () => {
  test.skip(isMock, 'the mock accepts every origin');
  test.afterEach(restore);

  test('is live through it, sets a value, and follows the next leader', async ({ lab }) => {
    const { follower } = await leaderAndFollower();
    const { leader, term, nodes } = await cluster();
    await lab.open(await startProxy(follower));
    await expect(lab.link).toContainText(
      `${leader} leads, term ${term}, via ${nodes.find(({ http }) => http === follower)?.name}`,
    );
    await lab.filter(WRITABLE_TAG);
    await lab.doubleClickRow(WRITABLE_TAG);
    await lab.panel.getByLabel('New value').fill(String(await setpointAt(0.35)));
    await lab.panel.getByRole('button', { name: 'Review' }).click();
    await lab.panel.getByRole('button', { name: /^Confirm/ }).click();
    await lab.isVerified();
    await inject('fail', leader);
    await expect(lab.page.getByTestId('notice-switched')).toContainText(`${leader} was lost`);
    await expectLiveValues(lab);
  });

  test('is not live once that follower is alone', async ({ lab }) => {
    const { follower } = await leaderAndFollower();
    await lab.open(await startProxy(follower));
    for (const { name, http } of (await cluster()).nodes)
      if (http !== follower) await inject('freeze', name);
    await expect(lab.page.getByTestId('notice-no-leader')).toContainText('writing is disabled');
  });

  test('stays live if the browser blocks the other nodes’ address space, and says why', async ({
    playwright,
    launchOptions,
  }) => {
    const { follower } = await leaderAndFollower();
    // This browser treats only the follower's address as public.
    const args = [
      ...(launchOptions.args ?? []),
      `--ip-address-space-overrides=${new URL(follower).host}=public`,
    ];
    const browser = await playwright.chromium.launch({ ...launchOptions, args });
    try {
      const lab = new LabPage(await browser.newPage());
      await lab.open(follower, 'cluster');
      await expect(lab.page.getByTestId('spaces')).toContainText(
        /different\s+address\s+spaces.*LocalNetworkAccessAllowedForUrls/s,
      );
      await lab.goTo('Tags');
      await expectLiveValues(lab);
      await expect(lab.page.getByTestId('notice-relay')).toContainText(
        `cannot reach ${(await cluster()).leader}`,
      );
    } finally {
      await browser.close();
    }
  });
});

async function expectLiveValues(lab: LabPage): Promise<void> {
  await lab.filter('running_time');
  const value = lab.rows.first().getByTestId('value');
  await expect(value).toHaveText(/\d/);
  const seconds = async () => Number((await value.textContent())?.replace(/\D/g, ''));
  await expect.poll(seconds).toBeGreaterThan(await seconds());
}
