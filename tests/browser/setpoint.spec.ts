// A setpoint's steps: requested, committed, written and verified, or refused with a reason.

import { expect, LabPage, test } from './lab-page';
import { isMock, leaderAndFollower, nodeUrls, setpointAt, WRITABLE_TAG } from './nodes';

/**
 * Checks that the table shows the committed setpoint as verified, and the value that was read back.
 */
async function expectSettled(lab: LabPage, target: number): Promise<void> {
  await expect(lab.cell(WRITABLE_TAG, 'setpoint')).toContainText('verified');
  const number = async (column: 'value' | 'setpoint') =>
    Number.parseFloat((await lab.cell(WRITABLE_TAG, column).textContent()) ?? '');
  await expect.poll(() => number('setpoint')).toBeCloseTo(target, 1);
  await expect.poll(() => number('value')).toBeCloseTo(target, 1);
}

test('a setpoint is written by mouse, at the leader', async ({ lab }) => {
  const target = await setpointAt(0.4);
  await lab.open((await leaderAndFollower()).leader);
  await lab.filter(WRITABLE_TAG);
  await lab.row(WRITABLE_TAG).click();
  await lab.panel.getByRole('button', { name: /^Set/ }).click();
  await lab.panel.getByLabel('New value').fill(String(target));
  await lab.panel.getByLabel('Reason').fill('browser test');
  await lab.panel.getByRole('button', { name: 'Review' }).click();
  await expect(lab.panel.getByTestId('review')).toContainText('→');
  await expect(lab.panel.getByTestId('progress')).toHaveCount(0);
  await lab.panel.getByRole('button', { name: /^Confirm/ }).click();
  await lab.isVerified();
  await expectSettled(lab, target);
  // The mock does not record the time. The date is shown if midnight has passed since.
  const origin = isMock
    ? 'by operator'
    : /by operator at (\d{4}-\d\d-\d\d )?\d\d:\d\d:\d\d \S+: browser test/;
  await expect(lab.panel.getByTestId('setpoint')).toContainText(origin);
  await expect(
    lab.page.getByRole('region', { name: 'Recent commands' }).getByRole('listitem').first(),
  ).toContainText('verified');
});

test('a setpoint is written by keyboard alone, at a follower', async ({ lab }) => {
  const target = await setpointAt(0.6);
  await lab.open((await leaderAndFollower()).follower);
  const { keyboard } = lab.page;
  await keyboard.press('/');
  await keyboard.type(WRITABLE_TAG);
  await expect(lab.rows).toHaveCount(1);
  await keyboard.press('Enter');
  await expect(lab.row(WRITABLE_TAG)).toHaveAttribute('aria-selected', 'true');
  await keyboard.press('Enter');
  await expect(lab.panel.getByLabel('New value')).toBeFocused();
  await keyboard.type(String(target));
  await keyboard.press('Enter');
  await expect(lab.panel.getByTestId('review')).toBeVisible();
  await keyboard.press('Enter');
  await expect(lab.panel.getByTestId('progress'), 'Enter reviews, it never writes').toHaveCount(0);
  await keyboard.press('Control+Enter');
  await lab.isVerified();
  await expectSettled(lab, target);
});

test('a value outside the limits is refused with a code and a remedy, and nothing changes', async ({
  lab,
}) => {
  await lab.open(nodeUrls()[0] as string);
  await lab.filter(WRITABLE_TAG);
  const before = await lab.cell(WRITABLE_TAG, 'setpoint').textContent();
  await lab.doubleClickRow(WRITABLE_TAG);
  await lab.panel.getByLabel('New value').fill(String(await setpointAt(2)));
  await expect(lab.panel).toContainText('the site will refuse it');
  await lab.panel.getByRole('button', { name: 'Review' }).click();
  await lab.panel.getByRole('button', { name: /^Confirm/ }).click();
  await expect(lab.step('Rejected')).toHaveAttribute('data-state', 'failed');
  await expect(lab.panel.getByTestId('progress')).toContainText(/LAB300[56] \S+/);
  await expect(lab.step('Written')).toHaveAttribute('data-state', 'waiting');
  expect(await lab.cell(WRITABLE_TAG, 'setpoint').textContent()).toBe(before);
});

test('the review shows every digit that was typed', async ({ lab }) => {
  const typed = `${Math.round(await setpointAt(0.5))}.0115`;
  await lab.open(nodeUrls()[0] as string);
  await lab.filter(WRITABLE_TAG);
  await lab.doubleClickRow(WRITABLE_TAG);
  await lab.panel.getByLabel('New value').fill(typed);
  await lab.panel.getByRole('button', { name: 'Review' }).click();
  await expect(lab.panel.getByTestId('review')).toContainText(`→ ${typed} `);
});

test('input that is not a number does not reach the review', async ({ lab }) => {
  await lab.open(nodeUrls()[0] as string);
  await lab.filter(WRITABLE_TAG);
  await lab.doubleClickRow(WRITABLE_TAG);
  await lab.panel.getByLabel('New value').fill('warm');
  await lab.panel.getByRole('button', { name: 'Review' }).click();
  await expect(lab.panel).toContainText('This is not a number.');
  await expect(lab.panel.getByTestId('review')).toHaveCount(0);
});

test('the second of two operators is notified of the conflict', async ({ lab, context }) => {
  const target = await setpointAt(0.5);
  await lab.open(nodeUrls()[0] as string);
  const draft = async (page: LabPage, value: number) => {
    await page.filter(WRITABLE_TAG);
    await page.doubleClickRow(WRITABLE_TAG);
    await page.panel.getByLabel('New value').fill(String(value));
    await page.panel.getByRole('button', { name: 'Review' }).click();
  };
  await draft(lab, target);
  const confirm = lab.panel.getByRole('button', { name: /^Confirm/ });
  /** The distance from the top of the review, which scrolling does not change. */
  const confirmOffset = () =>
    confirm.evaluate(
      (button) =>
        button.getBoundingClientRect().top -
        (button.closest('.review')?.getBoundingClientRect().top ?? NaN),
    );
  const offsetBefore = await confirmOffset();
  const other = new LabPage(await context.newPage());
  await other.open(nodeUrls()[0] as string);
  await draft(other, target + 0.1);
  await other.panel.getByRole('button', { name: /^Confirm/ }).click();
  await other.isVerified();
  await expect(lab.panel).toContainText(
    /changed while you were typing: it is [\d.]+\s+°C, set by operator/,
  );
  expect(await confirmOffset()).toBeCloseTo(offsetBefore, 0);
  await confirm.click();
  await expect(lab.panel.getByTestId('progress')).toContainText('LAB3007');
  if (!isMock) await expect(lab.panel.getByTestId('progress')).toContainText('operator set it to');
});
