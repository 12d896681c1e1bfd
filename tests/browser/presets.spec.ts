// Presets: save, compare, restore and undo, refusals in the review, and a restore whose leader
// dies.

import { violations } from './axe';
import { expect, type LabPage, test } from './lab-page';
import {
  cluster,
  getJson,
  inject,
  isMock,
  leaderAndFollower,
  nodeUrls,
  post,
  restore,
  type Tag,
} from './nodes';

test.skip(isMock, 'the mock stores no presets');

const CHILLER = 'cryo/chiller-1/temperature_setpoint';
const FURNACE = 'furnace/furnace-1/temperature_setpoint';
const TURBO = 'vacuum/stand-1/turbo_speed';

const button = (lab: LabPage, name: string) => lab.page.getByRole('button', { name, exact: true });
const rowOf = (lab: LabPage, table: string | RegExp, tag: string) =>
  lab.page.getByRole('table', { name: table }).getByRole('row').filter({ hasText: tag });
const latest = (lab: LabPage) =>
  lab.page.getByRole('list', { name: 'Restores' }).getByRole('listitem').first();
const writes = async (tag: string) =>
  (JSON.parse(await inject('writes', tag.split('/')[1]!)) as number[][]).length;
const setpointOf = async (tag: string) =>
  (await getJson<{ tags: Tag[] }>(`/api/v1/tags?selector=${tag}`)).tags[0]?.setpoint;
const savePreset = (name: string, values: Record<string, number>) =>
  post('presets/save', {
    name,
    preset: { rows: Object.entries(values).map(([tag, number]) => ({ tag, value: { number } })) },
  });

async function set(tag: string, number: number): Promise<void> {
  await post('commands', { id: crypto.randomUUID(), tag, value: { number } });
  await expect
    .poll(() => setpointOf(tag))
    .toMatchObject({ value: { number }, state: 'COMMAND_STATE_VERIFIED' });
}

test('a preset is saved, compared after a change, restored and undone', async ({ lab }) => {
  test.slow();
  await set(CHILLER, 12.55);
  await lab.open(nodeUrls()[0]!, 'presets');
  await button(lab, 'New preset').click();
  await lab.page.getByLabel('Name', { exact: true }).fill('Night shift');
  await lab.page.getByLabel('Description').fill('<img src=x onerror=alert(1)>');
  await lab.page.getByLabel('Tags', { exact: true }).fill('cryo/** magnet/** vacuum/**');
  await expect(rowOf(lab, 'Values to save', CHILLER)).toContainText('12.55 °C');
  await expect(lab.page.getByRole('list', { name: 'Omitted tags' })).toContainText(
    'magnet/magnet-1/current is omitted',
  );
  await rowOf(lab, 'Values to save', 'gate_valve_open').getByRole('checkbox').uncheck();
  await lab.page.keyboard.press('Escape');
  await lab.page.reload();
  await expect(lab.page.getByLabel('Name', { exact: true })).toHaveValue('Night shift');
  await button(lab, 'Save preset').click();
  const preset = lab.page.getByRole('region', { name: 'Preset night-shift' });
  await expect(preset.getByRole('heading', { name: 'Night shift', exact: true })).toBeVisible();
  await expect(preset).toContainText('<img src=x onerror=alert(1)>');
  await expect(preset).toContainText('Equal to the lab');

  await set(CHILLER, 20);
  await expect(rowOf(lab, 'Comparison', CHILLER)).toContainText(/12\.55 °C\s*20 °C\s*−7\.45/);
  await expect(button(lab, '1 row equal')).toBeVisible();
  const turboWrites = await writes(TURBO);
  await button(lab, 'Restore …').click();
  await expect(button(lab, 'Restore 1 row')).toBeEnabled();
  expect(await violations(lab)).toEqual([]);
  await button(lab, 'Restore 1 row').click();
  await expect(latest(lab)).toContainText('Restore done, 1 of 1 row');
  await expect.poll(() => setpointOf(CHILLER)).toMatchObject({ value: { number: 12.55 } });

  await button(lab, 'Undo this restore …').click();
  await expect(button(lab, 'Undo this restore …')).toBeHidden();
  await button(lab, 'Undo 1 row').click();
  await expect(latest(lab)).toContainText('Undo done');
  await expect(lab.page.getByRole('button', { name: /undo/i })).toHaveText(['Reverse this undo …']);
  await expect.poll(() => setpointOf(CHILLER)).toMatchObject({ value: { number: 20 } });
  expect(await writes(TURBO)).toBe(turboWrites);
});

test.describe('with a refused request', () => {
  test.use({ isRefused: true });

  test('an edit survives a reload and a conflict, and a refused row blocks the restore until it is unticked', async ({
    lab,
  }) => {
    await savePreset('edited', { [CHILLER]: 11, [TURBO]: 100 });
    await lab.open(nodeUrls()[0]!, 'presets?of=edited');
    await button(lab, 'Edit').click();
    await lab.page.getByLabel(`Value of ${CHILLER}`).fill('99');
    await button(lab, `Move ${TURBO} up`).click();
    await savePreset('edited', { [CHILLER]: 13 });
    // The draft keeps its values, its order and the revision that it started from.
    await lab.page.reload();
    await expect(lab.page.getByLabel(`Value of ${CHILLER}`)).toHaveValue('99');
    await button(lab, 'Save changes').click();
    await expect(lab.page.getByRole('alert').filter({ hasText: 'LAB3090' })).toBeVisible();
    await lab.page.getByLabel(/^Replace revision 2, which test/).check();
    await button(lab, 'Save changes').click();

    await button(lab, 'Restore …').click();
    await expect(button(lab, 'Restore 2 rows')).toBeDisabled();
    await expect(lab.page.getByRole('rowheader')).toContainText([TURBO, CHILLER]);
    await expect(rowOf(lab, 'Comparison', CHILLER)).toContainText(/Refused: .* 99/);
    await rowOf(lab, 'Comparison', CHILLER).getByRole('checkbox').uncheck();
    await button(lab, 'Restore 1 row').click();
    await expect(latest(lab)).toContainText('Restore done, 1 of 1 row');
  });
});

test.describe('with a failing node', () => {
  test.use({ expectsNodeFailures: true, isRefused: true });
  test.afterEach(restore);

  test('a restore continues after the leader is killed, and writes each row once', async ({
    lab,
  }) => {
    test.slow();
    // The furnace starts at 614 °C and ramps by 0.5 K/s, so the second row takes 16 s. The leader
    // must die within that time.
    await savePreset('failover', { [CHILLER]: 17, [FURNACE]: 622, [TURBO]: 4_000 });
    const before = [await writes(CHILLER), await writes(TURBO)];
    const { follower } = await leaderAndFollower();
    await lab.open(follower, 'presets?of=failover');
    await button(lab, 'Restore …').click();
    await expect(rowOf(lab, 'Comparison', FURNACE)).toContainText('Ramp of');
    await button(lab, 'Restore 3 rows').click();
    await expect(rowOf(lab, 'Restore running', FURNACE)).toContainText('Ramping');
    await inject('fail', (await cluster()).leader);
    expect(await writes(TURBO), 'the last row waits for the ramp').toBe(before[1]);
    await expect(latest(lab)).toContainText('Restore done, 3 of 3 rows');
    expect([await writes(CHILLER), await writes(TURBO)]).toEqual(before.map((count) => count + 1));
  });
});
