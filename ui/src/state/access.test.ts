import { expect, it } from 'vitest';
import { Client } from '../api/client';
import { Access } from './access.svelte';

const [LEADER, FOLLOWER, WITHOUT_TLS] = ['https://n1', 'https://n2', 'http://n3'];
const ANN = { closed: true, name: 'ann', proof: 'password', grants: ['operator'] };

/** Sets up a tab that was reloaded with a session. */
async function setup(address = `${LEADER}/`) {
  const site = {
    now: 0,
    requests: [] as string[],
    visited: [] as string[],
    stored: new Map<string, string>(),
    respond: (_url: string): [number, object] | undefined => [200, ANN],
  };
  const fetch = (async (url: string) => {
    site.requests.push(url.replace('/api/v1', ''));
    const response = site.respond(url);
    if (!response) throw new TypeError('refused');
    return new Response(JSON.stringify(response[1]), { status: response[0] });
  }) as typeof globalThis.fetch;
  const tab = {
    token: () => 'lk_s_1',
    saveToken() {},
    broadcast() {},
    listen() {},
    takeTicket: () => undefined,
    keepLogin() {},
    takeLogin: () => undefined,
    go: (url: string) => void site.visited.push(url),
  };
  const access: Access = new Access(
    {
      tab,
      now: () => site.now,
      address: () => address,
      load: (name) => site.stored.get(name),
      save: (...stored) => site.stored.set(...stored),
    },
    { auth: () => client.auth, site: () => undefined, onchange() {} },
  );
  const client = new Client({ fetch, urls: () => [WITHOUT_TLS, FOLLOWER, LEADER], access });
  await access.init();
  site.requests = [];
  return { site, access, client };
}

/** The fake responses are immediate, so all their effects are done before a timer fires. */
const settle = () => new Promise((resolve) => setTimeout(resolve));

it('a lagging node or an unreachable site does not log the user out, and no token is sent without TLS', async () => {
  const { site, access } = await setup();
  for (const leader of [[200, ANN] as [number, object], undefined]) {
    site.requests = [];
    site.respond = (url) =>
      url.startsWith(LEADER) ? leader : leader && [401, { code: 'LAB8002' }];
    access.onUnauthorized();
    await settle();
    expect([access.name, site.requests]).toEqual([
      'ann',
      [`${FOLLOWER}/access/me`, `${LEADER}/access/me`],
    ]);
  }
});

it('an ended session shows the reason, keeps the user’s state and sends no requests', async () => {
  const { site, access, client } = await setup();
  site.respond = () => [401, { code: 'LAB8003', message: 'it was revoked' }];
  await client.getCluster().catch(settle);
  expect([access.isLocked, access.token, access.user, access.lockReason]).toEqual([
    true,
    '',
    'ann',
    'it was revoked',
  ]);
  site.requests = [];
  await expect(client.getCluster()).rejects.toMatchObject({ status: 401 });
  expect(site.requests).toEqual([]);
});

it('only user activity renews a session, at most once in five minutes', async () => {
  const { site, access } = await setup();
  for (; site.now < 1_200_000; site.now += 60_000) {
    if (site.now < 600_000) access.touch();
    access.tick();
    await settle();
  }
  expect(site.requests.filter((url) => url.endsWith('renew'))).toHaveLength(2);
});

it('a kiosk stores only read-only tokens, and logout does not revoke them', async () => {
  const { site, access } = await setup(`${LEADER}/?kiosk=1`);
  for (const role of ['viewer', 'operator']) {
    site.respond = () => [200, { ...ANN, proof: 'token 1', grants: [role] }];
    await access.useToken(`lk_pat_${role}`);
  }
  expect([...site.stored.values()]).toEqual(['lk_pat_viewer']);
  site.requests = [];
  await access.logOut();
  expect([access.isLocked, access.user, site.requests]).toEqual([true, undefined, []]);
});

it('the logout of the provider opens its page, or says that it has none', async () => {
  const { site, access } = await setup();
  site.respond = () => [200, { url: 'https://id.test/login' }];
  await access.logOutOfProvider(LEADER);
  expect(access.oidcError).toContain('no logout page');

  site.respond = () => [200, { logoutUrl: 'https://id.test/end' }];
  await access.logOutOfProvider(LEADER);
  expect(site.visited).toEqual(['https://id.test/end']);
});
