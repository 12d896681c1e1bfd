// Every kind of tag can be operated by keyboard alone, and blockers are shown before the user
// types.

import type { Locator } from '@playwright/test';
import { expect, type LabPage, test } from './lab-page';
import {
  getJson,
  cluster,
  isMock,
  nodeUrls,
  post,
  restore,
  setpointAt,
  inject,
  withSite,
} from './nodes';

const [NODE = ''] = nodeUrls();

/** Opens a device from the list by keyboard, selects a reading, and returns its control card. */
async function openControl(lab: LabPage, device: string, reading: string): Promise<Locator> {
  await lab.open(NODE, 'devices');
  const { keyboard } = lab.page;
  await keyboard.press('/');
  await keyboard.type(device);
  await expect(lab.rows).toHaveCount(1);
  await keyboard.press('Enter');
  await keyboard.press('ArrowDown');
  await keyboard.press('Enter');
  const row = lab.rows.filter({ hasText: reading });
  await expect(row).toBeVisible();
  const steps = await lab.rows.evaluateAll(
    (rows, name) => rows.findIndex((each) => each.textContent?.includes(name)),
    reading,
  );
  for (let i = 0; i <= steps; i++) await keyboard.press('ArrowDown');
  await expect(row).toHaveAttribute('aria-selected', 'true');
  return lab.page.getByRole('region', { name: reading, exact: true }).last();
}

test('a switch marks the device’s state, and offers the other', async ({ lab }) => {
  const card = await openControl(lab, 'stand-1', 'Gate valve open');
  const { keyboard } = lab.page;
  await expect(card.getByRole('button', { pressed: true })).toHaveText(/^\s*(On|Off)$/);
  await keyboard.press('Enter');
  await expect(card.locator('button:focus')).toHaveText(/Turn (on|off)/);
  const target = ((await card.locator('button:focus').textContent()) ?? '')
    .trim()
    .replace('Turn ', '');
  await keyboard.press('Enter');
  await expect(card.getByTestId('review'), 'it proposes the opposite state').toHaveText(
    target === 'off' ? /on → off/ : /off → on/,
  );
  await keyboard.press('Enter');
  await expect(card.getByTestId('progress'), 'Enter never writes').toHaveCount(0);
  await keyboard.press('Control+Enter');
  await expect(card).toContainText(`set to ${target}`);
  await expect(card.getByTestId('outcome')).toHaveClass(/\bdone\b/);
  await expect(card.getByRole('button', { pressed: true })).toHaveText(
    target === 'on' ? 'On' : 'Off',
  );
  await expect(card.getByRole('listitem'), 'the steps are folded').toHaveCount(0);
  await card.getByTestId('outcome').click();
  await expect(card.getByRole('listitem')).toHaveCount(4);
});

test('an action is called once, and counted by its probe', async ({ lab }) => {
  const card = await openControl(lab, 'furnace-1', 'Start run');
  const count = async () => Number.parseInt((await card.getByTestId('count').textContent()) ?? '');
  await expect.poll(count).not.toBeNaN();
  const before = await count();
  const { keyboard } = lab.page;
  await keyboard.press('Enter');
  await expect(card.getByRole('button', { name: 'Call' })).toBeFocused();
  await keyboard.press('Enter');
  await keyboard.press('Control+Enter');
  await keyboard.press('Control+Enter');
  await expect(card.getByTestId('outcome')).toHaveClass(/\bdone\b/);
  await expect.poll(count).toBe(before + 1);
});

test('a select-before-operate tag shows the selection’s remaining time, and is then written', async ({
  lab,
}) => {
  const card = await openControl(lab, 'magnet-1', 'Current');
  const { keyboard } = lab.page;
  await keyboard.press('Enter');
  await expect(card.getByLabel('New value')).toBeFocused();
  await keyboard.type('-100');
  await keyboard.press('Enter');
  await expect(card.getByTestId('selection')).toContainText('Select it first');
  await keyboard.press('Control+Enter');
  await expect(card.getByTestId('selection')).toHaveText(/Selected for \d+ s/);
  await expect(card.getByTestId('progress')).toHaveCount(0);
  await keyboard.press('Control+Enter');
  await expect(card).toContainText('set to −100 A');
});

test('a ramp shows its progress, and can be paused, resumed and stopped', async ({ lab }) => {
  const card = await openControl(lab, 'furnace-1', 'Temperature setpoint');
  const { keyboard } = lab.page;
  await keyboard.press('Enter');
  await keyboard.type('900');
  await keyboard.press('Enter');
  await expect(card.getByRole('group', { name: 'Review' })).toContainText('Ramps at 30 °C/min');
  await keyboard.press('Control+Enter');
  const ramp = card.getByTestId('ramp');
  await expect(ramp).toContainText(/\d min left/);
  for (const [button, state] of [
    ['Pause', 'Paused by operator'],
    ['Resume', 'min left'],
  ] as const) {
    await ramp.getByRole('button', { name: button }).focus();
    await keyboard.press('Enter');
    await expect(ramp).toContainText(state);
  }
  await lab.goTo('Commands');
  const runningRamps = lab.page.getByRole('region', { name: 'Ramps', exact: true });
  await runningRamps.getByRole('button', { name: 'Stop here' }).focus();
  await keyboard.press('Enter');
  await expect(runningRamps).toHaveCount(0);
});

test('Stop calls the stop action, and reports a device that does not come to rest', async ({
  lab,
}) => {
  test.skip(isMock, 'the mock has one site configuration');
  const flag = { type: 'bool', scale: 1, access: 'ACCESS_READ_WRITE' };
  const axis = {
    lift: { ...flag, register: 'coil:10', stop: 'halt', done: { tag: 'idle' } },
    halt: { ...flag, register: 'coil:11', action: {} },
    idle: { ...flag, register: 'coil:12' },
  };
  await withSite(
    (site) => Object.assign(site.devices['stand-1']?.tags ?? {}, axis),
    async () => {
      const card = await openControl(lab, 'stand-1', 'Lift');
      const stop = card.getByRole('button', { name: 'Stop', exact: true });
      await stop.click();
      await expect(card.getByRole('alert')).toContainText('may still be moving: idle is false', {
        timeout: 60_000,
      });
      await post('commands', {
        id: crypto.randomUUID(),
        tag: 'vacuum/stand-1/idle',
        value: { boolean: true },
      });
      await stop.click();
      await expect(stop).toBeEnabled();
      await expect(card.getByRole('alert')).toHaveCount(0);
    },
  );
});

test('Stop is offered for a stop action that only the node knows', async ({ lab }) => {
  await lab.page.route(/\/explain/, (route) =>
    route.fulfill({ json: { stopAction: 'laser/laser-1/halt' } }),
  );
  const card = await openControl(lab, 'laser-1', 'Power');
  await expect(card.getByRole('button', { name: 'Stop', exact: true })).toBeEnabled();
});

test('an interlock refuses a typed value, and then blocks before the user types', async ({
  lab,
}) => {
  const card = await openControl(lab, 'laser-1', 'Power');
  const { keyboard } = lab.page;
  await keyboard.press('Enter');
  await keyboard.type('1.5');
  await keyboard.press('Enter');
  await expect(card.getByTestId('review')).toContainText('1.2 → 1.5 W (+0.3)');
  await inject('trip', 'laser_water');
  try {
    await expect(card.getByTestId('obstacle')).toContainText(
      /Power of laser-1 set to 0.* W\. The interlock “The laser is cooled” has tripped\. Chiller is \d.* °C now\./s,
    );
    await keyboard.press('Control+Enter');
    await expect(card.getByTestId('progress')).toContainText(
      /Rejected.*LAB7201.*restore the required condition/s,
    );
    await keyboard.press('Enter');
    await expect(card.getByLabel('New value')).toHaveCount(0);
    await expect(card.getByRole('button', { name: /^To the safe value, 0/ })).toBeEnabled();
    if (!isMock)
      await expect(card).toContainText(/\(lost\).*the interlock laser_water wrote the safe value/s);
    await inject('mend', 'laser_water');
    await lab.page.getByTestId('interlock').getByRole('button', { name: 'Reset' }).click();
    await expect(card.getByRole('button', { name: /^Set/ })).toBeEnabled();
    await expect(card.getByTestId('obstacle')).toHaveCount(0);
  } finally {
    await inject('mend', 'laser_water');
    await fetch(`${NODE}/api/v1/interlocks/reset`, {
      method: 'POST',
      body: JSON.stringify({ interlock: 'laser_water' }),
    });
  }
});

test('control can be requested from another user', async ({ lab }) => {
  const control = (action: string, actor: string) =>
    fetch(`${NODE}/api/v1/control/${action}`, {
      method: 'POST',
      body: JSON.stringify({ scope: 'device/laser-1', actor }),
    });
  await control('take', 'ann');
  try {
    const card = await openControl(lab, 'laser-1', 'Power');
    await expect(card.getByTestId('control')).toContainText('ann has control of device/laser-1');
    await expect(card.getByRole('button', { name: /^Set/ })).toBeDisabled();
    await card.getByRole('button', { name: 'Request control' }).click();
    await expect(card.getByTestId('control')).toContainText(
      'You have requested it. It can be taken from',
    );
    await expect(card.getByRole('button', { name: 'Take control' })).toBeDisabled();
  } finally {
    await control('give', 'ann');
  }
});

test.describe('the chiller', () => {
  const SETPOINT = 'Temperature setpoint';
  const writes = async () => (JSON.parse(await inject('writes', 'chiller-1')) as number[][]).length;
  const draft = async (lab: LabPage, fraction: number) => {
    const card = await openControl(lab, 'chiller-1', SETPOINT);
    await lab.page.keyboard.press('Enter');
    await lab.page.keyboard.type(String(await setpointAt(fraction)));
    await lab.page.keyboard.press('Enter');
    return card;
  };
  test.afterEach(() => inject('wake', 'chiller-1'));

  test('is written once despite a double click', async ({ lab }) => {
    const card = await draft(lab, 0.3);
    const before = await writes();
    await card.getByRole('button', { name: /^Confirm/ }).dblclick();
    await expect(card.getByTestId('outcome')).toHaveClass(/\bdone\b/);
    expect(await writes()).toBe(before + 1);
  });

  test('never receives a setpoint whose deadline passed while it was not responding', async ({
    lab,
  }) => {
    test.skip(isMock, 'the mock’s silent devices still accept writes');
    const card = await draft(lab, 0.35);
    const before = await writes();
    await inject('silence', 'chiller-1');
    await lab.page.keyboard.press('Control+Enter');
    await expect(card.getByTestId('progress')).toContainText('LAB3017');
    await inject('wake', 'chiller-1');
    await expect(card.getByRole('button', { name: /^Set/ })).toBeEnabled();
    expect(await writes()).toBe(before);
    await lab.goTo('Audit');
    await lab.filter('chiller-1');
    await expect(lab.rows.nth(0)).toContainText(
      /outcome.*unknown: setpoint .* by operator: LAB3017/s,
    );
    await expect(lab.rows.nth(1)).toContainText(/setpoint.*Outcome unknown:/s);
  });
});

test.describe('after a takeover', () => {
  test.use({ expectsNodeFailures: true });
  test.afterEach(restore);

  test('a dangerous tag can be written again once a user has confirmed it', async ({ lab }) => {
    const card = await openControl(lab, 'stand-1', 'Gate valve open');
    const { segments } = await cluster();
    await inject('fail', segments.find(({ name }) => name === 'vacuum')!.owner);
    await expect(card).toContainText('Held since a takeover');
    await lab.page.keyboard.press('Enter');
    await expect(card.getByRole('button', { name: 'Off' })).toBeDisabled();
    await card.getByRole('button', { name: 'Allow writes' }).click();
    await expect(card.getByRole('button', { name: 'Off' })).toBeEnabled();
  });

  for (const choice of [/^Stay at \d+\.\d+ °C$/, /^Continue to 900\.25 °C$/]) {
    const stays = choice.source.includes('Stay');
    test(`a stalled ramp raises an alarm until the operator decides to ${stays ? 'stay' : 'continue'}`, async ({
      lab,
    }) => {
      test.skip(isMock, 'the mock has no alarms about the site itself');
      // It includes a takeover and the return of the lost node.
      test.slow();
      const tag = 'furnace/furnace-1/temperature_setpoint';
      const { site } = await getJson<{
        site: { devices: Record<string, { tags: Record<string, object> }> };
      }>('/api/v1/site');
      const siteWithHold = structuredClone(site);
      Object.assign(siteWithHold.devices['furnace-1']!.tags['temperature_setpoint']!, {
        takeover: 'TAKEOVER_HOLD',
      });
      await post('site/apply', { site: siteWithHold });
      const card = await openControl(lab, 'furnace-1', 'Temperature setpoint');
      const ramp = card.getByTestId('ramp');
      const isAlarmActive = async () => {
        const { alarms = [] } = await getJson<{ alarms?: { alarm: string; active?: boolean }[] }>(
          '/api/v1/alarms',
        );
        return alarms.some(
          ({ alarm, active }) => alarm === 'system/ramp-stalled/furnace-1' && active,
        );
      };
      await post('commands', { id: crypto.randomUUID(), tag, value: { number: 900.25 } });
      await expect(ramp).toContainText('min left');
      await inject(
        'fail',
        (await cluster()).segments.find(({ name }) => name === 'furnace')!.owner,
      );
      await expect.poll(isAlarmActive).toBe(true);
      await expect(ramp).toContainText('Stalled');
      await card.getByRole('button', { name: choice }).click();
      await expect.poll(isAlarmActive).toBe(false);
      if (stays) await expect(ramp).toHaveCount(0);
      else
        await ramp
          .filter({ hasText: 'min left' })
          .getByRole('button', { name: 'Stop here' })
          .click();
      // The segment does not return home while that would hold the tag again.
      await post('site/apply', { site });
      await restore();
    });
  }
});

test.describe('on a phone', () => {
  test.use({
    viewport: { width: 390, height: 780 },
    hasTouch: true,
    isMobile: true,
  });
  test('devices are read-only', async ({ lab }) => {
    await lab.open(NODE, 'devices?of=furnace/furnace-1');
    const card = lab.page.getByRole('region', { name: 'Temperature setpoint', exact: true }).last();
    await expect(card).toContainText('Read-only on a phone');
    await expect(card.getByRole('button')).toHaveCount(0);
  });

  test('with phone_writes a ramp is started at a typed rate, and without it the ramp can only be paused or stopped', async ({
    lab,
  }) => {
    test.skip(isMock, 'the mock has one site configuration');
    const card = lab.page.getByRole('region', { name: 'Temperature setpoint', exact: true }).last();
    await withSite(
      (site) => (site.phoneWrites = true),
      async () => {
        await lab.open(NODE, 'devices?of=furnace/furnace-1');
        await card.getByRole('button', { name: /^Set/ }).click();
        await card.getByLabel('New value').fill('1100');
        await card.getByLabel('Rate').fill('90');
        await card.getByLabel('Per', { exact: true }).selectOption('h');
        await card.getByRole('button', { name: 'Review' }).click();
        await expect(card.getByRole('group', { name: 'Review' })).toContainText('Ramps at 90 °C/h');
        await card.getByRole('button', { name: /^Confirm/ }).click();
        await expect(card.getByTestId('ramp')).toContainText('1.5 °C/min');
      },
    );
    await expect(card.getByRole('button')).toHaveText(['Pause', 'Stop here']);
    await card.getByRole('button', { name: 'Pause' }).click();
    await expect(card.getByTestId('ramp')).toContainText('Paused by operator');
    await card.getByRole('button', { name: 'Stop' }).click();
    await expect(card.getByTestId('ramp')).toHaveCount(0);
  });
});
