// A site's life cycle, in this order: a rolling upgrade, a clock offset, and a node that joins and
// leaves.

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, type LabPage, test } from './lab-page';
import { getJson, cluster, leaderAndFollower, nodeUrls, post, inject } from './nodes';

test.use({ expectsNodeFailures: true });
test.describe.configure({ mode: 'serial' });

const cardOf = (lab: LabPage, node: string) =>
  lab.page.getByRole('article', { name: `Node ${node}` });

test('the UI survives a rolling upgrade, reports it, and raises the feature level afterwards', async ({
  lab,
}) => {
  const built = join(test.info().file, '../../../target/released/labkeeper-0.1.0');
  const isMissing = !process.env['LABKEEPER_RELEASED'] && !existsSync(built);
  // The Rust test that starts the nodes reports the skip to `make test`.
  test.skip(isMissing, 'it needs the program of version 0.1.0; run `make released`');
  const { leader, nodes } = await cluster();
  const [first, second] = nodes.filter(({ name }) => name !== leader);
  await inject('upgrade', first!.name);
  await lab.open(first!.http, 'cluster');
  await expect(cardOf(lab, leader)).toContainText(/Leader.*0\.1\.0/);
  const notice = lab.page.getByTestId('notice-version');
  await expect(notice).toHaveCount(0);
  for (const name of [second!.name, leader]) await inject('upgrade', name);
  await expect(notice).toContainText(/The leader runs (?!0\.1\.0)\S+ now.*Reload/);
  for (const { name } of nodes) await expect(cardOf(lab, name)).toContainText('GB free');
  const members = lab.page.getByRole('region', { name: 'Members' });
  await expect(members).toContainText('Its feature level is 1.');
  await members.getByRole('button', { name: 'Raise the feature level' }).click();
  await lab.page.getByRole('button', { name: 'Raise the site’s feature level' }).click();
  await expect(members).toContainText('Its feature level is 6.');
});

test('a clock offset of 0.15 s is reported until it is corrected, even on the leader', async ({
  lab,
}) => {
  const { leader, nodes } = await cluster();
  const states = async () => {
    const { alarms = [] } = await getJson<{ alarms?: { alarm: string; state: string }[] }>(
      '/api/v1/alarms',
    );
    return alarms
      .filter(({ alarm }) => alarm.startsWith('system/clock/'))
      .map(({ alarm, state }) => `${alarm} ${state}`);
  };
  await lab.open(nodeUrls()[0] as string, 'cluster');
  await inject('advance', leader);
  await expect.poll(states).toEqual([`system/clock/${leader} unacknowledged`]);
  await expect(cardOf(lab, leader)).toContainText(
    /clock 1[45]\d ms ahead, [\d.\s]+ of [\d.\s]+ GB free/,
  );
  const other = nodes.find(({ name }) => name !== leader)!.name;
  await expect(cardOf(lab, other)).toContainText(/round trip [\d.]+ ms.*clock (within 1|\d) ms/);
  await inject('retard', leader);
  await expect.poll(states).toEqual([`system/clock/${leader} returned`]);
});

test.describe('a new node', () => {
  // Until it has joined, the node refuses all requests for site data.
  test.use({ isRefused: true });

  test('joins from its own UI, and is removed from another node’s', async ({ lab }) => {
    const { nodes } = await cluster();
    await lab.page.goto(`${await inject('add', 'lab-d')}/cluster`);
    const members = lab.page.getByRole('region', { name: 'Members' });
    const join = async (to: string) => {
      await members.getByLabel('A node of the site').fill(to);
      await members.getByRole('button', { name: 'Join' }).click();
    };
    await join('no address');
    await expect(members.getByRole('alert')).toContainText(/LAB\d{4} .*no address/);
    await join(nodes[0]!.grpc);
    await lab.isLive();
    await expect(cardOf(lab, 'lab-d')).toContainText('Learner');
    await lab.open((await leaderAndFollower()).follower, 'cluster');
    await post('cluster/drain', { node: 'lab-d' });
    await expect(cardOf(lab, 'lab-d')).toContainText('Drained');
    await cardOf(lab, 'lab-d').getByRole('button', { name: 'Remove' }).click();
    await expect(lab.page.getByRole('region', { name: 'Remove lab-d' })).toContainText(
      'permanently',
    );
    await lab.page.keyboard.press('Control+Enter');
    await expect(cardOf(lab, 'lab-d')).toHaveCount(0);
    await expect.poll(async () => (await cluster()).nodes).toHaveLength(3);
  });
});
