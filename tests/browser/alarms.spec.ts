// Alarms, from raising and sound to acknowledgement and shelving.

import type { Locator } from '@playwright/test';
import { violations } from './axe';
import { expect, type LabPage, test } from './lab-page';
import { getJson, post, nodeUrls, inject, isMock, withSite } from './nodes';

// Each test uses its own alarm, because one that is raised three times in a minute chatters and is
// announced only once.
const HELIUM = 'magnet/magnet-1/helium_level/low';
const SHIELD = 'cryo/cryostat-1/shield/range';
const OXYGEN = 'gas/gas-1/oxygen/range';
const TOO_COLD = 'cryo/cryostat-1/cold_head/too_cold';

const [NODE = ''] = nodeUrls();
const row = (lab: LabPage, alarm: string) => lab.page.locator(`tr[data-alarm="${alarm}"]`);
const button = (container: LabPage['page'] | Locator, name: string | RegExp) =>
  container.getByRole('button', { name });

/** Returns the alarm's state from the API, independently of the UI. */
async function stateOf(alarm: string): Promise<string> {
  const { alarms } = await getJson<{ alarms: { alarm: string; state: string }[] }>(
    '/api/v1/alarms?all=true',
  );
  return alarms.find((each) => each.alarm === alarm)?.state ?? '';
}

test.afterEach(async () => {
  for (const alarm of [HELIUM, SHIELD, OXYGEN, TOO_COLD]) await inject('clear', alarm);
});

test('the alarm line shows the live value, also on a page without that tag, and a phone shows the alarm once', async ({
  lab,
}) => {
  const BOTTLE = 'gas/gas-1/argon_bottle/low';
  const line = lab.page.locator('footer');
  await lab.open(NODE, 'audit');
  await inject('raise', BOTTLE);
  await expect(line).toContainText(/gas-1\s+18\.00 bar/);
  await lab.page.setViewportSize({ width: 390, height: 844 });
  await line.getByRole('link', { name: 'Go to gas-1' }).click();
  await expect(button(lab.page.getByRole('main'), 'Acknowledge')).toBeInViewport();
  await expect(line).toHaveCount(0);
  await lab.goTo('Audit');
  await inject('clear', BOTTLE);
  // A normal value beside the alarm's title would read as the cause of the alarm.
  await expect(line).toContainText(/gas-1\s+[\d.]+\s(s|min) ago, now normal/);
  await button(line, 'Acknowledge').click();
  await expect(line).toHaveCount(0);
});

test('an alarm is raised, acknowledged with a comment, and returns to normal', async ({ lab }) => {
  await lab.open(NODE, 'alarms');
  await expect(row(lab, HELIUM)).toHaveCount(0);
  await inject('raise', HELIUM);
  await expect(row(lab, HELIUM)).toContainText('Helium level is low magnet-1');
  await button(row(lab, HELIUM), /Helium level is low/).click();
  await expect(lab.page.getByText('Refill the helium.')).toBeVisible();
  await lab.page.getByLabel('Comment').fill('refilled it');
  await button(lab.page, 'Acknowledge').and(lab.page.locator('.primary')).click();
  await expect(lab.page.getByText('operator: refilled it')).toBeVisible();
  await expect.poll(() => stateOf(HELIUM)).toBe('acknowledged');
  await inject('clear', HELIUM);
  await expect(row(lab, HELIUM)).toHaveCount(0);
  await button(lab.page, 'History').click();
  await lab.filter('helium by:operator');
  await expect(lab.rows.first()).toContainText('acknowledged');
  await expect(lab.rows.first()).toContainText('refilled it');
});

test('an alarm that has cleared stays listed until it is acknowledged', async ({ lab }) => {
  await lab.open(NODE, 'alarms');
  await inject('raise', HELIUM);
  await expect(row(lab, HELIUM)).toContainText('below 50');
  await inject('clear', HELIUM);
  await expect(row(lab, HELIUM)).toContainText('Cleared: Helium level is low');
  await expect(row(lab, HELIUM)).toContainText('normal since');
  await button(row(lab, HELIUM), 'Acknowledge').click();
  await expect(row(lab, HELIUM)).toHaveCount(0);
  await expect.poll(() => stateOf(HELIUM)).toBe('normal');
});

test('only the displayed occurrence is acknowledged', async ({ lab }) => {
  await inject('raise', TOO_COLD);
  await expect.poll(() => stateOf(TOO_COLD)).toBe('unacknowledged');
  await lab.open(NODE, `alarms?of=${TOO_COLD}`);
  const occurrenceNote = lab.page.getByText(/^Occurrence \d+\. If the alarm changes/);
  const occurrence = Number(/\d+/.exec((await occurrenceNote.textContent()) ?? '')?.[0]);
  await inject('clear', TOO_COLD);
  await expect(row(lab, TOO_COLD)).toContainText('normal since');
  await inject('raise', TOO_COLD);
  await expect(row(lab, TOO_COLD)).toContainText('below 3.8');
  await expect.poll(() => stateOf(TOO_COLD)).toBe('unacknowledged');
  await lab.page.keyboard.press('a');
  await expect(lab.page.locator('main').getByRole('alert')).toContainText(
    `The alarm has changed, and is now occurrence ${occurrence + 1}, below 3.8`,
  );
  expect(await stateOf(TOO_COLD)).toBe('unacknowledged');
  await lab.page.keyboard.press('a');
  await expect.poll(() => stateOf(TOO_COLD)).toBe('acknowledged');
});

test('shelving expires, and an alarm that is still active needs acknowledgement', async ({
  lab,
}) => {
  await inject('raise', SHIELD);
  await lab.open(NODE, `alarms?of=${SHIELD}`);
  await button(lab.page, 'Other').click();
  await lab.page.getByLabel('Minutes').fill('0.9');
  await expect(button(lab.page, /^Shelve until/)).toBeDisabled();
  await lab.page.getByLabel('Reason').fill('calibration');
  await button(lab.page, /^Shelve until/).click();
  await expect(row(lab, SHIELD)).toHaveCount(0);
  await button(lab.page, 'Shelved 1').click();
  await expect(
    lab.page.getByRole('listitem').filter({ hasText: 'operator: calibration' }),
  ).toContainText(/\d s left, until \d\d:\d\d/);
  // Shorten the time only now, so that a slow browser has seen the entry.
  await post('alarms/shelve', {
    alarm: SHIELD,
    untilUnixNs: `${Date.now() + 5_000}000000`,
    reason: 'calibration',
  });
  await expect(lab.page.getByText('Nothing is shelved.')).toBeVisible();
  await expect.poll(() => stateOf(SHIELD)).toBe('unacknowledged');
  await button(lab.page, /^Active/).click();
  await button(row(lab, SHIELD), 'Acknowledge').click();
  await expect.poll(() => stateOf(SHIELD)).toBe('acknowledged');
  // The next test needs a new occurrence, so a poll must see the normal value first.
  await inject('clear', SHIELD);
  await expect.poll(() => stateOf(SHIELD)).toBe('normal');
});

test('alarms sound after the first user interaction, and m silences them for a minute', async ({
  lab,
}) => {
  // The browser counts each Playwright query as user activation. Here only key presses count.
  await lab.page.addInitScript(() => {
    let hasBeenActive = false;
    addEventListener('keydown', () => (hasBeenActive = true), true);
    Object.defineProperty(Navigator.prototype, 'userActivation', {
      get: () => ({ hasBeenActive }),
    });
  });
  await inject('raise', SHIELD);
  await lab.open(NODE, 'alarms');
  await expect(lab.page.getByText('Sound blocked: click on the page')).toBeVisible();
  await lab.page.keyboard.press('k');
  await expect(lab.page.getByText('Sound on')).toBeVisible();
  await lab.page.keyboard.press('m');
  await expect(lab.page.getByText(/^Silent for \d+ s$/)).toBeVisible();
});

test('a phone acknowledges an alarm with a comment, and shelves it', async ({ lab }) => {
  await lab.page.setViewportSize({ width: 360, height: 720 });
  await inject('raise', OXYGEN);
  await lab.open(NODE, 'alarms');
  await expect(lab.page).toHaveTitle(/^\(\d+ alarms?\) Alarms/);
  await button(row(lab, OXYGEN), 'With a comment').click();
  await lab.page.getByRole('dialog').getByLabel('Action taken').fill('opened the door');
  await button(lab.page.getByRole('dialog'), 'Acknowledge').click();
  await expect.poll(() => stateOf(OXYGEN)).toBe('acknowledged');
  await button(row(lab, OXYGEN), /Oxygen/).click();
  await expect(lab.page.getByText('operator: opened the door')).toBeVisible();
  await lab.page.getByLabel('Reason').fill('calibration');
  await button(lab.page, /^Shelve until/).click();
  await expect.poll(() => stateOf(OXYGEN)).toBe('shelved');
  await post('alarms/unshelve', { alarm: OXYGEN });
});

test('Acknowledge asks for the comment that an alarm’s class needs', async ({ lab }) => {
  test.skip(isMock, 'the mock has one site configuration');
  const GAUGE = 'vacuum/stand-1/gauge_high/high';
  await withSite(
    (site) => {
      site.classes = { vacuum: { needsComment: true, shelvable: true, maxShelveMs: 60_000 } };
      site.devices['stand-1']!.tags['gauge_high']!.alarms![0]!.class = 'vacuum';
    },
    async () => {
      await lab.open(NODE, 'devices?of=vacuum/stand-1');
      await inject('raise', GAUGE);
      // The description shows that the configuration, which has the class, has loaded.
      await expect(lab.page.locator('main')).toContainText('Pump stand of the chamber');
      await button(lab.page.locator('main'), 'Acknowledge').click();
      const dialog = lab.page.getByRole('dialog');
      await expect(dialog).toContainText('Close the gate valve');
      await expect(button(dialog, 'Acknowledge')).toBeDisabled();
      expect(await violations(lab)).toEqual([]);
      await dialog.getByLabel('Action taken (required)').fill('closed it');
      await lab.page.keyboard.press('Enter');
      await expect.poll(() => stateOf(GAUGE)).toBe('acknowledged');
      await inject('clear', GAUGE);
    },
  );
});

test('the value in the alarm line follows its tag while the alarm is active', async ({ lab }) => {
  test.skip(isMock, 'the mock has one site configuration');
  const line = lab.page.locator('footer');
  const seconds = async () => {
    const [, digits = ''] = /chiller-1\s+([\d\s]+)/.exec(await line.innerText()) ?? [];
    return Number.parseInt(digits.replace(/\s/g, ''));
  };

  await withSite(
    ({ devices }) => {
      // The running time is above the cold head's limit, and rises each second.
      const { alarms = [] } = devices['cryostat-1']!.tags['cold_head']!;
      const tooWarm = alarms.filter(({ name }) => name === 'too_warm');
      devices['chiller-1']!.tags['running_time']!.alarms = tooWarm;
    },
    async () => {
      await lab.open(NODE, 'audit');
      await expect.poll(seconds).toBeGreaterThan(0);
      await expect.poll(seconds).toBeGreaterThan(await seconds());
    },
  );
});
