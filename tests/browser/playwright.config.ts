// Runs the browser tests one at a time in Debian's Chromium, against the nodes in LABKEEPER_HTTP or, with `npm run test:mock`, against the
// UI's mock. Nodes that were started separately are only read and given setpoints, and are never killed.

import { defineConfig } from '@playwright/test';
import { launchOptions } from './chromium.mjs';
import { isMock, MOCK_NODES } from './nodes';

/** The specs that need no fault injection. */
const WITHOUT_FAULTS = ['page.spec.ts', 'setpoint.spec.ts', 'look.spec.ts'];
/** The first spec needs a quiet lab. The last causes a flood, which takes ten minutes to end. */
const [FIRST, LAST] = ['colours.spec.ts', 'flood.spec.ts'];
/** The specs that need a different site from the mock's. */
const REAL_NODES_ONLY = ['budgets.spec.ts', 'closed.spec.ts', 'members.spec.ts', 'screens.spec.ts'];
/** The spec for which `tests/tests/browser` has started nodes. */
const SPEC = process.env['LABKEEPER_SPEC'] ?? '';

function projects() {
  const screenshots = process.env['LABKEEPER_SHOTS'];
  if (screenshots) return [{ name: 'pictures', testMatch: screenshots }];
  if (!isMock) return [{ name: 'lab', testMatch: SPEC ? `${SPEC}.spec.ts` : WITHOUT_FAULTS }];
  return [
    { name: 'first', testMatch: FIRST },
    { name: 'lab', testMatch: '*.spec.ts', testIgnore: [FIRST, LAST, ...REAL_NODES_ONLY] },
    { name: 'last', testMatch: LAST },
  ];
}

export default defineConfig({
  testDir: '.',
  projects: projects(),
  grep: new RegExp(process.env['LABKEEPER_ONLY'] ?? ''),
  outputDir: `../../target/browser-test/${SPEC}`,
  // Commands to one tag must not overlap, and the machine is shared with the cluster.
  workers: 1,
  // Three times a command's deadline of 10 s, for a loaded machine. Everything else takes a fraction of a second.
  timeout: 30_000,
  // A low threshold, because the default treats different shades of grey as equal.
  expect: { timeout: 10_000, toHaveScreenshot: { maxDiffPixelRatio: 0.002, threshold: 0.05, stylePath: 'look-alike.css' } },
  snapshotPathTemplate: '{testDir}/look-alike/{arg}{ext}',
  forbidOnly: true,
  reporter: 'list',
  use: {
    viewport: { width: 1280, height: 720 },
    // The UI's policy allows only its own styles, but the screenshot comparison adds a stylesheet.
    bypassCSP: process.env['LABKEEPER_SHOTS'] === 'look-alike.ts',
    screenshot: 'only-on-failure',
    launchOptions,
  },
  ...(isMock && {
    webServer: { command: 'npm --prefix ../../ui run dev:mock', url: `${MOCK_NODES[0]}/api/v1/cluster`, reuseExistingServer: true },
  }),
});
