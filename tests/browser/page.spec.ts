// Every node's UI shows the live values of all devices, and who owns each segment.

import { expect, test } from './lab-page';
import { cluster, isMock, leaderAndFollower, nodeUrls, WRITABLE_TAG } from './nodes';

test('values of every segment change, with unit, quality, age and owner', async ({ lab }) => {
  const { segments } = await cluster();
  expect(segments.length).toBeGreaterThanOrEqual(3);
  await lab.open(nodeUrls()[0] as string);
  for (const { name, owner } of segments) {
    await lab.filter(`${name}/*`);
    const first = lab.rows.first();
    await expect(first).toHaveAttribute('data-row', new RegExp(`^${name}/`));
    await expect(first.locator('.owner')).toHaveText(owner);
    await expect(lab.rows.locator('.unit').filter({ hasText: /\S/ }).first()).toBeVisible();
    await expect(lab.rows.locator('.quality').filter({ hasText: 'Good' }).first()).toBeVisible();
    await expect(
      lab.rows
        .locator('.age')
        .filter({ hasText: /^(< 1|1\.\d) s$/ })
        .first(),
    ).toBeVisible();
    const values = () => lab.rows.getByTestId('value').allTextContents();
    const before = await values();
    await expect.poll(values, { message: `no value of ${name} moves` }).not.toEqual(before);
  }
});

test('shows the leader, the nodes and each node’s segments', async ({ lab }) => {
  await lab.open(nodeUrls()[0] as string, 'cluster');
  await expect(lab.page.getByRole('columnheader', { name: 'Epoch' })).toHaveCount(0);
  await lab.page.getByLabel('Show terms, epochs and log indexes').check();
  // Retry, because the leader may change between the API request and the check.
  await expect(async () => {
    const { leader, term, nodes, segments } = await cluster();
    const waitOptions = { timeout: 1000 };
    await expect(lab.link).toContainText(`${leader} leads, term ${term}`, waitOptions);
    await expect(
      lab.page.getByText(`${segments.length} of ${segments.length} segments controlled`),
    ).toBeVisible(waitOptions);
    for (const { name } of nodes) {
      const card = lab.page.getByRole('article', { name: `Node ${name}` });
      await expect(card).toContainText(
        name === leader ? new RegExp(`Leader.*term ${term},`) : 'Follower',
        waitOptions,
      );
    }
    for (const { name, owner, epoch } of segments) {
      const cells = lab.page
        .getByRole('table', { name: 'Segment owners' })
        .getByRole('row', { name })
        .getByRole('cell');
      await expect(cells.nth(0)).toHaveText(owner, waitOptions);
      await expect(cells.nth(2)).toHaveText(epoch, waitOptions);
    }
  }).toPass();
});

test('the scripts are served compressed, for slow links', async ({ lab }) => {
  test.skip(isMock, 'the mock does not compress');
  await lab.open(nodeUrls()[0] as string);
  const compressionRatios = () =>
    lab.page.evaluate(() => {
      const resources = performance.getEntriesByType('resource') as PerformanceResourceTiming[];
      return resources
        .filter(({ name }) => name.endsWith('.js'))
        .map(({ encodedBodySize, decodedBodySize }) => encodedBodySize / decodedBodySize);
    });
  // The script of the editors follows the first values.
  await expect.poll(compressionRatios).toHaveLength(2);
  expect(Math.max(...(await compressionRatios()))).toBeLessThan(0.5);
});

test('a follower’s page is as live as the leader’s', async ({ lab }) => {
  const { follower } = await leaderAndFollower();
  await lab.open(follower);
  await expect(lab.rows.first()).toBeVisible();
  const values = () => lab.rows.getByTestId('value').allTextContents();
  const before = await values();
  expect(before.length).toBeGreaterThan(0);
  await expect.poll(values).not.toEqual(before);
});

test('a selected tag’s history is drawn as far back as it was recorded', async ({ lab }) => {
  await lab.open(nodeUrls()[0] as string);
  await lab.row(WRITABLE_TAG).click();
  const trend = lab.page.getByTestId('trend');
  await expect(trend.getByRole('img', { name: /, from \S+ to \S+ Left axis: / })).toBeVisible();
  await expect(trend).toContainText('The last 10 minutes');
  await trend.getByRole('button', { name: '1 h' }).click();
  await expect(trend).toContainText('The last hour');
  await expect(trend.getByTestId('gap').first()).toHaveAccessibleName(
    /no data is retained for this period/,
  );
});

test('the filter narrows the table and is kept in the URL', async ({ lab }) => {
  await lab.open(nodeUrls()[0] as string);
  await expect(lab.rows.first()).toBeVisible();
  const all = await lab.page.getByTestId('count').textContent();
  await lab.page.keyboard.press('/');
  await lab.page.keyboard.type(WRITABLE_TAG);
  await expect(lab.rows).toHaveCount(1);
  await expect(lab.page.getByTestId('count')).toHaveText(`1 of ${all}`);
  await expect(lab.page).toHaveURL(new RegExp(`filter=${WRITABLE_TAG}$`));
  await lab.page.reload();
  await lab.isLive();
  await expect(lab.rows).toHaveCount(1);
  await lab.filter('no such tag');
  await expect(lab.page.getByText('No tag matches this filter.')).toBeVisible();
  await lab.page.getByRole('button', { name: 'Clear the filter' }).click();
  await expect(lab.page.getByTestId('count')).toHaveText(all as string);
});
