// Compares every page with its reference screenshot. It runs on the mock with a frozen clock, so
// that all values and curves are the same. `npm run look-alike` compares, and
// `npm run look-alike -- --update-snapshots` accepts intended changes.

import { expect, test } from './lab-page';
import { nodeUrls } from './nodes';

const NODE = nodeUrls()[0] as string;

for (const colorScheme of ['light', 'dark'] as const) {
  test(`all pages look as before, ${colorScheme}`, async ({ lab }) => {
    // About a dozen pages, each rendered twice and compared.
    test.slow();
    const { page } = lab;
    await page.clock.setFixedTime(process.env['LABKEEPER_MOCK_AT'] ?? '');
    await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
    await lab.open(NODE, '');
    for (const title of await lab.pages()) {
      await lab.goTo(title);
      await page.waitForFunction(
        () =>
          !/Loading |Calculating|Retrying|Not received yet|Not loaded yet|Not known|Status unknown|Unknown/.test(
            document.querySelector('main')?.textContent ?? '',
          ),
      );
      await lab.usesOwnFonts();
      // `toHaveScreenshot` waits only until two screenshots are equal. A page that waits for its
      // curves is just as still.
      await expect(() =>
        expect(page).toHaveScreenshot(`${title.toLowerCase()}-${colorScheme}.png`),
      ).toPass();
    }
  });
}
