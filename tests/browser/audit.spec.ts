// The audit log in the UI: chain verification, command sets, and past commands and owners.

import { expect, type LabPage, test } from './lab-page';
import {
  getJson,
  cluster,
  leaderAndFollower,
  nodeUrls,
  restore,
  setpointAt,
  inject,
  WRITABLE_TAG,
} from './nodes';

const [NODE = ''] = nodeUrls();

/** Sets the tag through the API, and waits until the command is accepted or refused. */
async function sendSetpoint(number: number, actor: string): Promise<void> {
  const body = JSON.stringify({
    id: crypto.randomUUID(),
    tag: WRITABLE_TAG,
    value: { number },
    actor,
    reason: 'Kühlung, 4 µs',
  });
  await (await fetch(`${NODE}/api/v1/commands`, { method: 'POST', body })).text();
}

/** Rewrites the nodes' responses to the UI. */
async function rewriteResponses(
  lab: LabPage,
  path: RegExp,
  change: (body: string) => string,
): Promise<void> {
  await lab.page.route(path, async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, body: change(await response.text()) });
  });
}
test.afterEach(({ page }) => page.unrouteAll({ behavior: 'ignoreErrors' }));

const iso = (ms: number) => new Date(ms).toISOString();

test('the UI verifies the chain, receives new entries without polling, and names a changed entry', async ({
  lab,
}) => {
  const chain = lab.page.getByTestId('chain');
  await lab.open(NODE, 'audit');
  await sendSetpoint(1e6, 'too bold');
  await expect(lab.rows.filter({ hasText: 'too bold' })).toContainText('Refused');
  const requests: string[] = [];
  lab.page.on(
    'request',
    (request) => request.url().includes('/audit') && requests.push(request.url()),
  );
  await sendSetpoint(await setpointAt(0.4), 'night run');
  const number = await lab.rows.filter({ hasText: 'night run' }).getAttribute('data-row');
  await expect(chain).toHaveText('✓ Chain checked');
  expect(requests).toEqual([]);

  await rewriteResponses(lab, /v1\/audit/, (body) => body.replace('night run', 'somebody else'));
  await lab.page.reload();
  await expect(chain).toContainText(`The chain breaks at entry ${number}:`);
});

test('commands that are confirmed together form one group', async ({ lab }) => {
  const { page } = lab;
  await lab.open(NODE);
  // Set each tag to its current value, so that the lab does not change.
  for (const tag of [WRITABLE_TAG, 'laser/laser-1/power']) {
    await lab.filter(tag);
    await lab.doubleClickRow(tag);
    await lab.panel.getByLabel('New value').fill(await lab.cell(tag, 'value').innerText());
    await lab.panel.getByRole('button', { name: 'Review' }).click();
  }
  await page.getByRole('link', { name: 'With 1 more' }).click();
  await page.getByLabel('Reason').fill('for the night');
  await page.getByRole('button', { name: 'Confirm all 2' }).click();
  await expect(page.getByRole('heading', { name: 'Sent together' })).toBeVisible();
  await lab.goTo('Audit');
  await lab.rows.filter({ hasText: '2 of 2]' }).click();
  await page.getByRole('link', { name: 'All commands of this set' }).click();
  await expect(lab.rows).toHaveText([
    /power.*2 of 2.*for the night/s,
    /temperature_setpoint.*1 of 2.*for the night/s,
  ]);
});

test('a command older than the recent list is marked in its trend and shown in a replay', async ({
  lab,
}) => {
  // Leave a second before it, so that it gets its own marker.
  await lab.page.waitForTimeout(1_100);
  await sendSetpoint(await setpointAt(0.45), 'early run');
  await lab.open(NODE, 'commands');
  const commands = lab.page.locator('main').getByRole('listitem');
  await expect(commands.filter({ hasText: 'early run' })).toContainText('verified');
  const replayTime = iso(Date.now());
  await lab.goTo('Audit');
  for (let i = 0; i < 51; i++) await sendSetpoint(1e6, 'late run');

  await lab.open(NODE, `trends?of=${WRITABLE_TAG}&window=1+min&at=${replayTime}`);
  await expect(lab.page.getByRole('button', { name: /early run: \d.* °C/ })).toBeVisible();
  await lab.open(NODE, `commands?past=${replayTime}`);
  await expect(commands.filter({ hasText: 'early run' })).toContainText('verified');
  await expect(commands.filter({ hasText: 'late run' })).toHaveCount(0);
});

test.describe('when a node dies', () => {
  test.use({ expectsNodeFailures: true });
  test.afterEach(restore);

  test('its takeover is shown in trends and replays after the cluster status has dropped it', async ({
    lab,
  }) => {
    const { owner } = (await cluster()).segments.find(({ name }) => name === 'cryo')!;
    const latest = async () =>
      (await cluster()).takeovers?.find(({ segment }) => segment === 'cryo');
    await inject('fail', owner);
    await expect.poll(latest).toMatchObject({ from: owner, enabledMs: expect.any(String) });
    const { to, beganUnixMs, enabledMs } = (await latest())!;
    await restore();
    const [began, durationMs] = [Number(beganUnixMs), Number(enabledMs)];

    await rewriteResponses(lab, /v1\/cluster$/, (body) =>
      JSON.stringify({ ...JSON.parse(body), takeovers: [] }),
    );
    const ownerCell = lab.page.getByRole('row', { name: /^cryo/ }).getByRole('cell').first();
    for (const [ms, expectedOwner] of [
      [began + durationMs - 3, 'none'],
      [began + durationMs + 3, to],
    ] as const) {
      await lab.open(NODE, `cluster?past=${iso(ms)}`);
      await expect(ownerCell).toHaveText(expectedOwner);
    }
    // Without sockets, the UI knows the cluster only from the rewritten response.
    await lab.page.routeWebSocket(/live/, (socket) => socket.close());
    await lab.page.goto(`${NODE}/trends?of=${WRITABLE_TAG}&window=1+min&at=${iso(began + 3)}`);
    const marks = lab.page.getByRole('list', { name: 'Events' }).getByRole('button', { name: '→' });
    await expect(marks.last()).toHaveAccessibleName(
      new RegExp(`${owner} → ${to}, ${(durationMs / 1_000).toFixed(1)} s`),
    );
  });

  test('acknowledge and shelve requests that no node accepted are retried with the next leader', async ({
    lab,
  }) => {
    const { page } = lab;
    const [acknowledged, shelved] = [
      'magnet/magnet-1/helium_level/low',
      'cryo/cryostat-1/shield/range',
    ];
    const states = async () => {
      const { alarms } = await getJson<{ alarms: { alarm: string; state: string }[] }>(
        '/api/v1/alarms?all=true',
      );
      return [acknowledged, shelved].map(
        (name) => alarms.find(({ alarm }) => alarm === name)?.state,
      );
    };
    await lab.open((await leaderAndFollower()).follower, `alarms?of=${shelved}`);
    try {
      for (const alarm of [acknowledged, shelved]) await inject('raise', alarm);
      await expect.poll(states).toEqual(['unacknowledged', 'unacknowledged']);
      await page.getByLabel('Reason').fill('calibration');
      await page.route(/alarms\/(acknowledge|shelve)/, (route) => route.abort());
      await page
        .locator(`tr[data-alarm="${acknowledged}"]`)
        .getByRole('button', { name: 'Acknowledge' })
        .click();
      await page.getByRole('button', { name: /^Shelve until/ }).click();
      await inject('fail', (await cluster()).leader);
      await expect(page.getByTestId('notice-switched')).toBeVisible();
      await page.unrouteAll();
      await expect.poll(states).toEqual(['acknowledged', 'shelved']);
      await page.getByRole('button', { name: 'Shelved 1' }).click();
      await page.getByRole('button', { name: 'Unshelve' }).click();
      await expect.poll(states).not.toContain('shelved');
    } finally {
      for (const alarm of [acknowledged, shelved]) await inject('clear', alarm);
    }
  });
});
