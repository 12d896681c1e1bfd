// How the browser test runs: in Debian's chromium, one test at a time, against the nodes that LABKEEPER_HTTP names, or (`npm run test:mock`)
// against the mock that UI developers use. Nodes that somebody else has started are looked at and given setpoints, and left alive.

import { defineConfig } from '@playwright/test';
import { launchOptions } from './chromium.mjs';
import { isMock, MOCK_NODES } from './nodes';

/** What needs nobody to do anything to the lab. */
const LOOKS_ON = ['page.spec.ts', 'setpoint.spec.ts', 'look.spec.ts'];
/** What needs a quiet lab, and what leaves none: ten alarms within ten minutes are a flood, and it takes as long until that is over. */
const [FIRST, LAST] = ['colours.spec.ts', 'flood.spec.ts'];
/** What needs another site than the mock's. */
const OTHERS = ['budgets.spec.ts', 'closed.spec.ts', 'members.spec.ts'];
/** The file for which `tests/tests/browser` has started nodes. */
const SPEC = process.env['LABKEEPER_SPEC'] ?? '';

function projects() {
  const pictures = process.env['LABKEEPER_SHOTS'];
  if (pictures) return [{ name: 'pictures', testMatch: pictures }];
  if (!isMock) return [{ name: 'lab', testMatch: SPEC ? `${SPEC}.spec.ts` : LOOKS_ON }];
  return [
    { name: 'first', testMatch: FIRST },
    { name: 'lab', testMatch: '*.spec.ts', testIgnore: [FIRST, LAST, ...OTHERS] },
    { name: 'last', testMatch: LAST },
  ];
}

export default defineConfig({
  testDir: '.',
  projects: projects(),
  grep: new RegExp(process.env['LABKEEPER_ONLY'] ?? ''),
  outputDir: `../../target/browser-test/${SPEC}`,
  // Commands to one tag follow one another, and the machine is shared with the cluster.
  workers: 1,
  // A command's deadline is 10 s; everything else takes a fraction of one. Three times that, for a loaded machine.
  timeout: 30_000,
  // Another shade of a grey is another colour: by default it would be the same.
  expect: { timeout: 10_000, toHaveScreenshot: { maxDiffPixelRatio: 0.002, threshold: 0.05, stylePath: 'look-alike.css' } },
  snapshotPathTemplate: '{testDir}/look-alike/{arg}{ext}',
  forbidOnly: true,
  reporter: 'list',
  use: {
    viewport: { width: 1280, height: 720 },
    // The page takes no styles but its own; a picture that is compared needs one more.
    bypassCSP: process.env['LABKEEPER_SHOTS'] === 'look-alike.ts',
    screenshot: 'only-on-failure',
    launchOptions,
  },
  ...(isMock && {
    webServer: { command: 'npm --prefix ../../ui run dev:mock', url: `${MOCK_NODES[0]}/api/v1/cluster`, reuseExistingServer: true },
  }),
});
