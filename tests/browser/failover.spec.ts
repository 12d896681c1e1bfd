// Nodes that die or freeze during use: the UI reports the failure, ignores stale data, and
// completes operations in flight.

import { expect, type LabPage, test } from './lab-page';
import {
  getJson,
  cluster,
  isLong,
  isMock,
  leaderAndFollower,
  nodeUrls,
  restore,
  setpointAt,
  inject,
  WRITABLE_TAG,
} from './nodes';

/** Longer than any timeout or backoff in the UI. */
const OUTAGE_MS = 600_000;
const DAY_MS = 86_400_000;

test.use({ expectsNodeFailures: true });
test.afterEach(restore);

/** Records each text of the connection status from now on. */
async function recordLinkTexts(lab: LabPage): Promise<() => Promise<string[]>> {
  await lab.link.evaluate((link) => {
    const linkTexts: string[] = [];
    new MutationObserver(() => linkTexts.push(link.textContent ?? '')).observe(link, {
      characterData: true,
      childList: true,
      subtree: true,
    });
    Object.assign(globalThis, { linkTexts });
  });
  return () =>
    lab.page.evaluate(() => (globalThis as unknown as { linkTexts: string[] }).linkTexts);
}

test('values stay, a notice reports the failover, and the UI continues without a reload', async ({
  lab,
}) => {
  const { leader: url } = await leaderAndFollower();
  const { leader, term } = await cluster();
  await lab.open(url);
  await lab.filter(WRITABLE_TAG);
  await lab.row(WRITABLE_TAG).click();
  const before = await lab.cell(WRITABLE_TAG, 'value').textContent();
  await inject('fail', leader);
  // Real nodes may elect a leader before the test can look. The test without a quorum checks the
  // same state on them.
  if (isMock) {
    await expect(lab.page.getByTestId('notice-lost')).toContainText(`Lost ${leader}`);
    await expect(lab.panel.getByRole('button', { name: /^Set/ })).toBeDisabled();
    expect(await lab.cell(WRITABLE_TAG, 'value').textContent()).toBe(before);
  }
  await expect(lab.page.getByTestId('notice-switched')).toContainText(
    /Now on \S+.*live again after \d+(\.\d)? s/,
  );
  await expect(lab.link).not.toContainText(`term ${term},`);
  await expect(lab.page.getByTestId('notice-origin')).toContainText(
    `This page came from ${leader}`,
  );
  await expect(lab.panel.getByRole('button', { name: /^Set/ })).toBeEnabled();
});

test('a frozen leader is abandoned as quickly, and its data is ignored when it resumes', async ({
  lab,
}) => {
  test.skip(isMock, 'the mock cannot freeze a node');
  const { leader, term, nodes } = await cluster();
  const { follower } = await leaderAndFollower();
  const oldLeaderUrl = nodes.find(({ name }) => name === leader)!.http;
  await lab.open(follower);
  const texts = await recordLinkTexts(lab);
  await inject('freeze', leader);
  await expect(lab.page.getByTestId('notice-switched')).toContainText(/Now on/);
  const countAtFailover = (await texts()).length;
  await inject('heal', leader);
  // Wait until it has resumed and learnt of its successor.
  const oldLeaderTerm = async () =>
    Number(
      ((await (await fetch(`${oldLeaderUrl}/api/v1/cluster`)).json()) as { term: string }).term,
    );
  await expect.poll(oldLeaderTerm).toBeGreaterThan(Number(term));
  await lab.filter('running_time');
  const running = lab.rows.first().getByTestId('value');
  const firstText = await running.textContent();
  await expect(running).not.toHaveText(firstText ?? '');
  expect(
    (await texts()).slice(countAtFailover).filter((text) => text.includes(`term ${term},`)),
  ).toEqual([]);
});

test('a setpoint in flight when the leader dies is written at most once, and its outcome is shown', async ({
  lab,
}) => {
  const { leader } = await cluster();
  const { follower } = await leaderAndFollower();
  const target = await setpointAt(0.7);
  await lab.open(follower);
  await lab.filter(WRITABLE_TAG);
  await lab.doubleClickRow(WRITABLE_TAG);
  await lab.panel.getByLabel('New value').fill(String(target));
  await lab.panel.getByRole('button', { name: 'Review' }).click();
  const device = WRITABLE_TAG.split('/')[1]!;
  const writes = async () => (JSON.parse(await inject('writes', device)) as number[][]).length;
  const before = await writes();
  const confirm = lab.panel.getByRole('button', { name: /^Confirm/ });
  const sent = lab.page.waitForRequest(
    (request) => request.postData()?.includes(WRITABLE_TAG) === true,
  );
  await Promise.all([confirm.click(), sent.then(() => inject('fail', leader))]);
  const last = lab.panel.getByTestId('progress').locator('li').last();
  await expect(last).toHaveAttribute('data-state', /done|failed/);
  const isWritten = (await last.getAttribute('data-state')) === 'done';
  expect(await writes()).toBe(before + (isWritten ? 1 : 0));
  // The command's outcome and the tag's value reach the UI separately.
  const shown = async () =>
    Number.parseFloat((await lab.cell(WRITABLE_TAG, 'value').textContent()) ?? '');
  if (isWritten) await expect.poll(shown).toBeCloseTo(target, 1);
});

test('a setpoint sent to a frozen leader is executed by the next one, and a notice reports that', async ({
  lab,
}) => {
  test.skip(isMock, 'the mock cannot freeze a node');
  const { leader } = await cluster();
  await lab.open((await leaderAndFollower()).follower);
  await lab.filter(WRITABLE_TAG);
  await lab.doubleClickRow(WRITABLE_TAG);
  await lab.panel.getByLabel('New value').fill(String(await setpointAt(0.45)));
  await lab.panel.getByRole('button', { name: 'Review' }).click();
  await lab.page.route(
    '**/api/v1/commands',
    (route) => inject('freeze', leader).then(() => route.continue()),
    { times: 1 },
  );
  await lab.panel.getByRole('button', { name: /^Confirm/ }).click();
  await expect(lab.page.getByTestId('notice-switched')).toContainText(
    /1 command re-checked: verified/i,
  );
});

test('acknowledgements and shelving survive a leader change', async ({ lab }) => {
  const [acknowledged, shelved] = [
    'magnet/magnet-1/helium_level/low',
    'cryo/cryostat-1/shield/range',
  ];
  const stateOf = async (alarm: string) => {
    const { alarms } = await getJson<{ alarms: { alarm: string; state: string }[] }>(
      '/api/v1/alarms?all=true',
    );
    return alarms.find((each) => each.alarm === alarm)?.state;
  };
  const { follower } = await leaderAndFollower();
  await lab.open(follower, 'alarms');
  try {
    for (const alarm of [acknowledged, shelved]) await inject('raise', alarm);
    const row = (alarm: string) => lab.page.locator(`tr[data-alarm="${alarm}"]`);
    await row(acknowledged).getByRole('button', { name: 'Acknowledge' }).click();
    await row(shelved)
      .getByRole('button', { name: /Shield/ })
      .click();
    await lab.page.getByLabel('Reason').fill('calibration');
    await lab.page.getByRole('button', { name: /^Shelve until/ }).click();
    await expect
      .poll(async () => [await stateOf(acknowledged), await stateOf(shelved)])
      .toEqual(['acknowledged', 'shelved']);
    await inject('fail', (await cluster()).leader);
    await expect(lab.page.getByTestId('notice-switched')).toContainText('Now on');
    await expect(row(acknowledged)).toContainText('operator');
    await expect(row(shelved)).toHaveCount(0);
    await lab.page.getByRole('button', { name: 'Shelved 1' }).click();
    await expect(
      lab.page.getByRole('listitem').filter({ hasText: 'operator: calibration' }),
    ).toBeVisible();
    await lab.page.getByRole('button', { name: 'Unshelve' }).click();
    await expect.poll(() => stateOf(shelved)).toBe('acknowledged');
  } finally {
    for (const alarm of [acknowledged, shelved]) await inject('clear', alarm);
  }
});

test('a trend keeps all samples across a failover, and shows the gap in control', async ({
  lab,
}) => {
  const { leader, segments } = await cluster();
  const { follower } = await leaderAndFollower();
  const lost = segments.find(({ owner }) => owner === leader)!;
  const { tags } = await getJson<{ tags: { tag: string }[] }>(
    `/api/v1/tags?selector=${lost.name}/*/*`,
  );
  // In the mock, only one segment has a running time.
  const { tag } = tags.find(({ tag }) => tag.endsWith('/running_time')) ?? tags[0]!;
  await lab.open(follower, `trends?of=${tag}&window=1+min`);
  // Ignore earlier failovers in this minute. The last sample was taken within two seconds of this
  // loss.
  const began = Math.floor(Date.now() / 1_000 - 2) * 1_000;
  // A label has only the time of day, and the test may run across midnight.
  const isRecent = (label: string) =>
    (Date.parse(`1970-01-02T${/\d\d:\d\d:\d\d/.exec(label)?.[0]}Z`) - (began % DAY_MS)) % DAY_MS <
    DAY_MS / 2;
  const countLabels = async (pattern: RegExp) => {
    const labels = await lab.page
      .getByRole('button', { name: pattern })
      .evaluateAll((all) => all.map((each) => each.ariaLabel ?? ''));
    return labels.filter(isRecent).length;
  };
  await inject('fail', leader);
  await expect(lab.page.getByTestId('notice-switched')).toContainText('Now on');
  await expect
    .poll(() => countLabels(new RegExp(`${leader} → \\S+, \\d`)), { message: 'the takeover' })
    .toBeGreaterThan(0);
  await expect
    .poll(() => countLabels(/no data: no node controlled the segment: /), { message: 'the gap' })
    .toBe(1);
});

test('without a quorum, values show their time and writing is disabled until the quorum returns', async ({
  lab,
}) => {
  const [originUrl = ''] = nodeUrls();
  const { nodes } = await cluster();
  await lab.open(originUrl);
  await lab.filter(WRITABLE_TAG);
  await lab.row(WRITABLE_TAG).click();
  for (const { name } of nodes.filter(({ http }) => http !== originUrl)) await inject('fail', name);
  await expect(lab.page.getByTestId('notice-no-leader')).toContainText(
    /No leader: 1 of 3 nodes reachable.*Values as of .* writing is disabled/,
  );
  await expect(lab.panel.getByRole('button', { name: /^Set/ })).toBeDisabled();
  if (isLong) {
    test.setTimeout(test.info().timeout + OUTAGE_MS);
    await lab.page.waitForTimeout(OUTAGE_MS);
  }
  for (const { name } of nodes) await inject('heal', name);
  await lab.isLive();
  await expect(lab.page.getByTestId('notice-no-leader')).toHaveCount(0);
  await expect(lab.panel.getByRole('button', { name: /^Set/ })).toBeEnabled();
});

for (const [at, width] of [
  ['tags', 800],
  ['overview', 1280],
] as const)
  test(`Confirm keeps its place when the quorum is lost, and reports that nothing was sent: ${at}`, async ({
    lab,
  }) => {
    const [originUrl = ''] = nodeUrls();
    const { nodes } = await cluster();
    await lab.page.setViewportSize({ width, height: 720 });
    await lab.open(originUrl, `${at}?of=${WRITABLE_TAG}`);
    await lab.panel.getByRole('button', { name: /^Set/ }).click();
    await lab.panel.getByLabel('New value').fill(String(await setpointAt(0.6)));
    await lab.panel.getByRole('button', { name: 'Review' }).click();
    const confirm = lab.panel.getByRole('button', { name: /^Confirm/ });
    const places = () =>
      Promise.all([confirm.boundingBox(), lab.page.getByRole('main').boundingBox()]);
    const before = await places();
    for (const { name } of nodes.filter(({ http }) => http !== originUrl))
      await inject('fail', name);
    await expect(lab.page.getByTestId('notice-no-leader')).toBeVisible();
    expect(await places()).toEqual(before);
    await confirm.click();
    await expect(lab.panel.getByRole('alert')).toContainText('Not sent');
  });
