// The cluster, supervision and audit pages.

import { expect, test } from './lab-page';
import {
  getJson,
  cluster,
  isMock,
  leaderAndFollower,
  nodeUrls,
  post,
  restore,
  inject,
} from './nodes';
import { timeBound } from './timing';

test.describe('a node that dies', () => {
  test.use({ expectsNodeFailures: true });
  test.afterEach(restore);

  test('has its segments taken over, and the timeline shows the duration of each step', async ({
    lab,
  }) => {
    const { leader: url } = await leaderAndFollower();
    const { nodes, leader, segments } = await cluster();
    const lost = nodes.find(
      ({ name }) => name !== leader && segments.some(({ owner }) => owner === name),
    )!.name;
    const moved = segments.filter(({ owner }) => owner === lost);
    await lab.open(url, 'cluster');
    await inject('fail', lost);
    await expect(lab.page.getByRole('article', { name: `Node ${lost}` })).toContainText(
      /Not responding.*last seen \d\d:\d\d:\d\d.*then /,
    );
    // An earlier test may have killed the same node while it owned other segments.
    const timeline = lab.page
      .getByRole('region', { name: `${lost} was lost` })
      .filter({ hasText: moved.at(-1)!.name })
      .first();
    await expect(timeline).toContainText('controlled again after');
    for (const { name } of moved) {
      const steps = await timeline
        .getByRole('row', { name: new RegExp(`^${name} `) })
        .getByRole('cell')
        .allTextContents();
      const times = steps
        .slice(2, 6)
        .map((step) => Number(/^([\d\s]+) ms$/.exec(step)?.[1]?.replace(/\s/g, '')));
      expect(times[0], `${name}: ${steps.join()}`).toBeGreaterThan(0);
      expect([...times].sort((a, b) => a - b)).toEqual(times);
      // The node that the test asks may be behind the leader.
      const reported = async () =>
        (await cluster()).takeovers?.find(({ segment, from }) => segment === name && from === lost);
      await expect.poll(async () => (await reported())?.enabledMs).toBeDefined();
      const takeover = await reported();
      expect(times, `${name}: the times that the leader reports`).toEqual(
        [takeover?.assignedMs, takeover?.connectedMs, takeover?.readMs, takeover?.enabledMs].map(
          Number,
        ),
      );
      if (isMock || !takeover) continue;
      // The new owner logs the takeover after the grant and before it connects. Times are truncated
      // to whole ms.
      const line = (await inject('log', takeover.to))
        .split('\n')
        .findLast((each) => each.includes('taking a segment over') && each.includes(`"${name}"`));
      const tookMs =
        Date.parse((JSON.parse(line ?? '{}') as { timestamp: string }).timestamp) -
        Number(takeover.beganUnixMs);
      expect(tookMs, line).toBeGreaterThanOrEqual(times[0]!);
      expect(tookMs, line).toBeLessThanOrEqual(times[1]! + 1);
    }
  });

  test('while it is the leader has the election in its timeline, and is listed in the connection history', async ({
    lab,
  }) => {
    test.skip(isMock, 'the mock has no elections');
    const { leader } = await cluster();
    await lab.open((await leaderAndFollower()).follower, 'cluster');
    await inject('fail', leader);
    await lab.page.getByTestId('notice-switched').getByRole('button', { name: 'Dismiss' }).click();
    // The UI has found the new leader, but the node that the test asks may not have yet.
    let next = await cluster();
    await expect
      .poll(async () => (next = await cluster()).leader)
      .toMatch(new RegExp(`^(?!${leader}$).`));
    await expect(
      lab.page.getByRole('region', { name: `${leader} was lost` }).first(),
    ).toContainText(
      new RegExp(
        `${next.leader} called an election after [\\d\\s]+ ms, and led term ${next.term} after [\\d\\s]+ ms`,
      ),
    );
    await expect(lab.page.getByRole('region', { name: 'This browser’s connection' })).toContainText(
      `Lost ${leader}; live on ${next.leader}`,
    );
  });
});

test('a drain shows a preview, and does nothing until it is confirmed', async ({ lab }) => {
  const { follower: url } = await leaderAndFollower();
  const { nodes, segments } = await cluster();
  const { name } = nodes.find(({ http }) => http === url)!;
  const owned = segments.filter(({ owner }) => owner === name).map((segment) => segment.name);
  await lab.open(url, 'cluster');
  const card = lab.page.getByRole('article', { name: `Node ${name}` });
  await card.getByRole('button', { name: 'Drain' }).click();
  const review = lab.page.getByRole('region', { name: `Drain ${name}` });
  await expect(review).toContainText(new RegExp(`${owned.join('.*')} moves? to lab-`));
  // Enter alone does not confirm, so the user can keep typing the reason.
  await lab.page.keyboard.type('new fan');
  await lab.page.keyboard.press('Enter');
  await lab.page.keyboard.type(' in rack 2');
  await expect(review.getByLabel('Reason')).toHaveValue('new fan in rack 2');
  expect((await cluster()).segments.filter(({ owner }) => owner === name)).toHaveLength(
    owned.length,
  );
  await lab.page.keyboard.press('Control+Enter');
  // The UI shows the change within a second.
  const [first = ''] = owned;
  const ownerOf = async () =>
    (await cluster()).segments.find((segment) => segment.name === first)?.owner;
  await expect.poll(ownerOf, { intervals: [50] }).not.toBe(name);
  const row = lab.page
    .getByRole('table', { name: 'Segment owners' })
    .getByRole('row', { name: first });
  await expect(row.getByRole('cell').first()).not.toHaveText(name, { timeout: timeBound(1_000) });
  await expect(card).toContainText('Drained');
  await expect
    .poll(async () => (await cluster()).segments.filter(({ owner }) => owner === name))
    .toHaveLength(0);
  await card.getByRole('button', { name: 'Undrain' }).click();
  await expect(
    lab.page.getByRole('region', { name: `Undrain ${name}` }).getByLabel('Reason'),
  ).toBeFocused();
  await lab.page.keyboard.press('Control+Enter');
  await restore();
  // Both operations are in the audit log, with the reason.
  await lab.goTo('Audit');
  await lab.page.getByLabel('Filter').fill('action:drain rack 2');
  await expect(lab.rows.first()).toContainText(`drain ${name}`);
});

test('a manual restart increases the task’s restart count, and the task runs again', async ({
  lab,
}) => {
  await lab.open(nodeUrls()[0] as string, 'supervision');
  const tree = lab.page.getByRole('tree', { name: 'Tasks' });
  await lab.page.getByLabel('Search').fill('relay');
  await tree.getByRole('treeitem').filter({ hasText: 'relay' }).last().click();
  const task = lab.page.getByRole('complementary', { name: 'Selected task' });
  const restarts = task.getByText('Restarts', { exact: true }).locator('+ dd');
  const before = Number.parseInt((await restarts.textContent()) ?? '') || 0;
  await task.getByRole('button', { name: 'Restart' }).click();
  await lab.page.keyboard.type('it lags');
  await lab.page.keyboard.press('Control+Enter');
  // It restarts once, and is not retried while the request is pending.
  await expect(task.getByRole('region', { name: /^Restart/ })).toHaveCount(0);
  await expect(restarts).toHaveText(new RegExp(`^${before + 1}\\b`));
  await expect(task).toContainText('running');
});

test('a task that a user quarantines is listed as failing, with the reason, until it is released', async ({
  lab,
}) => {
  await lab.open(nodeUrls()[0] as string, 'supervision');
  await lab.page.getByLabel('Search').fill('laser');
  const tree = lab.page.getByRole('tree', { name: 'Tasks' });
  // A device's task is named after its address.
  await tree
    .getByRole('treeitem')
    .filter({ hasText: /\d:\d+/ })
    .first()
    .click();
  const task = lab.page.getByRole('complementary', { name: 'Selected task' });
  const act = async (action: string) => {
    await task.getByRole('button', { name: action, exact: true }).click();
    await lab.page.keyboard.type('it smells');
    await lab.page.keyboard.press('Control+Enter');
  };
  await act('Quarantine');
  try {
    await expect(task).toContainText(/quarantined.*it smells/s);
    await lab.page.getByRole('button', { name: 'Only failing' }).click();
    await expect(tree.getByRole('treeitem').filter({ hasText: 'it smells' })).toContainText(
      'quarantined',
    );
  } finally {
    await act('Release');
  }
  await expect(task).toContainText('running');
});

test.describe('a task that is killed', () => {
  test.skip(isMock, 'the mock has no supervisors');

  const NODE = 'lab-a';
  const tasks = async () =>
    (
      await getJson<{ tree: { children: { path: string; state: string }[] } }>(
        `/api/v1/tree?node=${NODE}`,
      )
    ).tree.children;
  const act = (path: string, action: string) =>
    post('tree/control', { node: NODE, path, action: `CHILD_ACTION_${action}`, reason: 'a drill' });
  const waitUntilRunning = (path: string) =>
    expect
      .poll(async () => (await tasks()).find((task) => task.path === path)?.state, {
        intervals: [50],
      })
      .toBe('CHILD_STATE_RUNNING');

  /** Kills a task repeatedly, each time as soon as it runs again. */
  async function kill(path: string, times: number): Promise<void> {
    for (let time = 0; time < times; time++) {
      await waitUntilRunning(path);
      await act(path, 'KILL');
    }
  }

  test('is highlighted while it backs off, with its restarts, history and log', async ({ lab }) => {
    const { path } = (await tasks()).find((task) => /segments\/.*\/alarms$/.test(task.path))!;
    await lab.open(nodeUrls()[1] as string, 'supervision');
    await lab.page.getByRole('button', { name: 'Only failing' }).click();
    try {
      // After seven failures, the backoff is several seconds.
      await kill(path, 7);
      const row = lab.page.locator(`[data-task="${path.replace('node', NODE)}"]`);
      await expect(row).toContainText(
        /failed, retry in \d.*recently 7 of 12.*killed by test: a drill/s,
      );
      // Use only the keyboard to open the last visible task.
      await lab.page.getByRole('tree', { name: 'Tasks' }).focus();
      await lab.page.keyboard.press('End');
      for (const name of ['Restart history', 'Log'])
        await expect(
          lab.page.getByRole('list', { name }).getByText('failed: killed by test'),
        ).toHaveCount(7);
      await expect(lab.page.getByText(/^Woken \d+ times a second/)).toBeVisible();
    } finally {
      await act(path, 'RESTART');
    }
  });

  test('too often escalates to its supervisor, which restarts with all its children', async ({
    lab,
  }) => {
    await lab.open(nodeUrls()[1] as string, `supervision?of=${NODE}/telemetry`);
    const chosen = lab.page.getByRole('complementary', { name: 'Selected task' });
    await kill('node/telemetry/rate', 5);
    await expect(lab.page.locator(`[data-task="${NODE}/telemetry/rate"]`)).toContainText(
      'recently 5 of 5',
    );
    await expect(chosen).toContainText('No exits');
    await kill('node/telemetry/rate', 1);
    await expect(lab.page.locator(`[data-task="${NODE}/telemetry"]`)).toContainText(
      /one for one.*escalated.*1, recently 1 of 5/s,
    );
    await expect(chosen.getByRole('list', { name: 'Restart history' })).toContainText(
      'gave up: restart 6 within 30s exceeds the limit; rate',
    );
    await waitUntilRunning('node/telemetry/rate');
  });
});
