// Takes full-length screenshots of every page at phone, tablet and desktop widths, in both themes.
// Run it with `make ui-shots` after a visual change.

import { test } from './lab-page';
import { nodeUrls } from './nodes';

const FOLDER = '../../target/ui-shots';
const NODE = nodeUrls()[0] as string;
/**
 * The heights are those of the smallest devices of each kind. Longer content makes a longer
 * screenshot.
 */
const SIZES = [
  { width: 360, height: 640 },
  { width: 800, height: 1000 },
  { width: 1280, height: 720 },
];
const PAST = `${new Date(Date.now() - 300_000).toISOString().slice(0, 19)}Z`;
/** Views that need a selection. */
const DETAIL_VIEWS = {
  device: 'devices?of=furnace/furnace-1',
  tag: 'tags?of=cryo/chiller-1/temperature_setpoint',
  alarm: 'alarms?of=cryo/cryostat-1/cold_head/too_warm',
  'past-cluster': `cluster?past=${PAST}`,
  'past-commands': `commands?past=${PAST}`,
  wall: '?kiosk=1',
  past: `?past=${PAST}`,
};

for (const colorScheme of ['light', 'dark'] as const) {
  for (const { width, height } of SIZES) {
    test(`${width} px, ${colorScheme}`, async ({ lab }) => {
      const { page } = lab;
      await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
      await page.setViewportSize({ width, height });
      await lab.open(NODE, '');
      const addresses = {
        ...Object.fromEntries(
          (await lab.pages()).map((title) => [title.toLowerCase(), title.toLowerCase()]),
        ),
        ...DETAIL_VIEWS,
      };
      for (const [name, address] of Object.entries(addresses)) {
        await lab.open(NODE, address);
        // Wait until all data has loaded and the curves are drawn.
        await page.waitForFunction(
          () =>
            !/Loading …|Not received yet/.test(document.querySelector('main')?.textContent ?? ''),
        );
        await page.waitForTimeout(500);
        const overflowHeight = await page
          .locator('main')
          .evaluate((main) => main.scrollHeight - main.clientHeight);
        await page.setViewportSize({ width, height: height + overflowHeight });
        await page.screenshot({ path: `${FOLDER}/${name}-${width}-${colorScheme}.png` });
        await page.setViewportSize({ width, height });
      }
    });
  }
}
