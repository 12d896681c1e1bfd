// A visitor's first minute with the demo: a trip, a drawing and a failover.

import type { Locator, Page } from '@playwright/test';
import { violations } from './axe';
import { expect, LabPage, test } from './lab-page';
import { cluster, getJson, nodeUrls } from './nodes';

const [NODE = ''] = nodeUrls();
const TRIP =
  'Heaters of furnace-1 switched off. The interlock “No heating without cooling water” has tripped.';

const button = (within: Page | Locator, name: string) =>
  within.getByRole('button', { name, exact: true });

async function valueOf(name: string): Promise<{ number?: number; boolean?: boolean }> {
  const { tags } = await getJson<{ tags: { sample: { value: object } }[] }>(
    `/api/v1/tags?selector=furnace/furnace-1/${name}`,
  );
  return tags[0]?.sample.value ?? {};
}

test.use({ viewport: { width: 1280, height: 800 } });

test('a trip has the same words in the banner, on the device and in the logbook, and is reset', async ({
  lab,
  context,
}) => {
  await lab.open(NODE, '');
  const water = lab.page.getByRole('group', { name: 'Cooling water' });
  const place = await water.boundingBox();
  await button(water, 'Stop the cooling water').click();
  await expect(lab.page.getByRole('main')).toContainText(TRIP);
  expect(await valueOf('heaters_enabled')).toEqual({ boolean: false });
  expect(await water.boundingBox(), 'the alarm moves no control').toEqual(place);
  expect(await violations(lab)).toEqual([]);

  const other = new LabPage(await context.newPage());
  await other.open(NODE, 'devices');
  await expect(other.row('furnace/furnace-1')).toContainText(/interlock/i);
  await other.open(NODE, 'logbook');
  await expect(other.page.getByRole('main')).toContainText(TRIP);
  await other.open(NODE, 'devices?of=furnace/furnace-1');
  const trip = other.page.getByTestId('trip').first();
  await expect(trip).toContainText(`${TRIP} Cooling water is 0.0 L/min now.`);
  await expect(button(trip, 'Reset')).toHaveCount(0);
  expect(await violations(other)).toEqual([]);

  await button(water, 'Restore the cooling water').click();
  await expect(trip).toContainText('needs a reset');
  await button(trip, 'Reset').click();
  await expect(trip).toHaveCount(0);
  expect(await valueOf('heaters_enabled')).toEqual({ boolean: false });

  await button(water, 'Switch the heaters on').click();
  await expect.poll(() => valueOf('heaters_enabled')).toEqual({ boolean: true });
});

test('a double click on a symbol opens its own panel, and moves nothing', async ({ lab }) => {
  await lab.open(NODE, '');
  const gate = button(lab.page, 'Gate: open');
  await gate.scrollIntoViewIfNeeded();
  const place = await gate.boundingBox();
  await gate.dblclick();

  const panel = lab.page.getByRole('complementary', { name: 'Selected tag' });
  await expect(panel).toContainText(/gate/i);
  expect(await gate.boundingBox()).toEqual(place);
  expect(await violations(lab)).toEqual([]);
});

test.describe('without the power of a node', () => {
  test.use({ expectsNodeFailures: true });

  test('another node continues the ramp, and the page names it', async ({ lab }) => {
    const ownerOfFurnace = async () =>
      (await cluster()).segments.find(({ name }) => name === 'furnace')?.owner ?? '';
    const lost = await ownerOfFurnace();
    await lab.open(NODE, '');
    const demo = lab.page.getByRole('region', { name: 'Demonstration' });
    const node = demo.getByRole('listitem', { name: lost });
    await expect(demo.getByRole('progressbar')).toBeInViewport();

    await button(node, 'Cut the power').click();
    await expect(demo.getByRole('status').first()).toContainText('No command was lost.');
    const successor = await ownerOfFurnace();
    expect(successor).not.toBe(lost);
    await expect(demo).toContainText(new RegExp(`${successor} took over the furnace.* in \\d`));
    await expect(lab.page.getByRole('main')).toContainText(
      `${lost} is down. ${successor} now controls furnace.`,
    );

    const { number: before = NaN } = await valueOf('zone2_setpoint');
    await expect.poll(async () => (await valueOf('zone2_setpoint')).number).toBeLessThan(before);
    expect(await violations(lab)).toEqual([]);

    await button(node, 'Switch on').click();
    await expect(button(node, 'Cut the power')).toBeEnabled();
  });
});
