// Actions and procedures, on a site with authentication.

import { expect, test } from './lab-page';
import { restore } from './nodes';
import { addPythonDevices, killLeaderDuring, logIn, siteWithUsers } from './users';

test.use(siteWithUsers());
test.beforeAll(() => addPythonDevices('bench', { 'cryo/stage': 'Stage' }));

test('an action runs once although the leader dies', async ({ lab }) => {
  await logIn(lab, 'olga', 'devices?of=cryo/stage');
  const card = lab.page.getByRole('region', { name: 'Home', exact: true });
  await card.getByRole('button', { name: 'Run' }).click();
  await killLeaderDuring(lab, 'commands/run', 'response');
  await card.getByRole('button', { name: 'Confirm' }).click();
  await expect(card).toContainText('Committed');
  await restore();
});
