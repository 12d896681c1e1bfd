// The overview lists the work that is paused after an outage, and an operator resumes or stops it
// there.

import { violations } from './axe';
import { expect, test } from './lab-page';
import { getJson, inject, isMock, nodeUrls, post, restore, type Tag, withSite } from './nodes';

test.skip(isMock, 'the mock pauses no work');

const FURNACE = 'furnace/furnace-1/temperature_setpoint';

const setpoint = async () =>
  (await getJson<{ tags: Tag[] }>(`/api/v1/tags?selector=${FURNACE}`)).tags[0]?.setpoint;
const writes = async () => (JSON.parse(await inject('writes', 'furnace-1')) as number[][]).length;

test.afterEach(async () => {
  await inject('wake', 'furnace-1');
  await restore();
});

test('a ramp whose device was off for too long is resumed or stopped on the overview', async ({
  lab,
}) => {
  test.slow();
  const dialog = lab.page.getByRole('dialog', { name: 'Paused after an outage' });
  const item = dialog.getByRole('article');
  const cardsTop = async () => (await lab.page.locator('.cards').boundingBox())?.y;
  const decideAfterOutage = async (decision: 'Resume' | 'Stop') => {
    const top = await cardsTop();
    await inject('silence', 'furnace-1');
    await lab.page.getByRole('button', { name: 'Paused work' }).click();
    await expect(item).toContainText(`${FURNACE} is not readable`);
    expect(await cardsTop()).toBe(top);
    await inject('wake', 'furnace-1');
    await expect(item).not.toContainText('not readable');
    await item.getByRole('button', { name: `${decision} …` }).click();
    expect(await violations(lab)).toEqual([]);
    await item.getByRole('button', { name: decision, exact: true }).click();
    await expect(item).toHaveCount(0);
    await dialog.getByRole('button', { name: 'Close' }).click();
  };
  await withSite(
    (site) => (site.resumeWithinMs = '1'),
    async () => {
      await lab.open(nodeUrls()[0]!, '');
      await post('commands', {
        id: crypto.randomUUID(),
        tag: FURNACE,
        value: { number: 1200 },
        rampPerS: 0.01,
      });
      await expect.poll(setpoint).toMatchObject({ state: 'COMMAND_STATE_DISPATCHED' });
      await decideAfterOutage('Resume');
      const before = await writes();
      await expect.poll(writes).toBeGreaterThan(before);
      await decideAfterOutage('Stop');
      await expect.poll(setpoint).toMatchObject({ state: 'COMMAND_STATE_VERIFIED' });
    },
  );
});
