// Runs the browser tests one at a time in Debian's Chromium, against the nodes in LABKEEPER_HTTP
// or, with `npm run test:mock`, against the UI's mock. Nodes that were started separately are only
// read and given setpoints, and are never killed.

import { readdirSync } from 'node:fs';
import { defineConfig } from '@playwright/test';
import { launchOptions } from './chromium.mjs';
import { isMock } from './nodes';
import { WAIT_MS } from './timing';

/** The specs that need no fault injection. */
const WITHOUT_FAULTS = ['page.spec.ts', 'setpoint.spec.ts', 'look.spec.ts'];
/** The first spec needs a quiet lab. The last causes a flood, which takes ten minutes to end. */
const [FIRST, LAST] = ['colours.spec.ts', 'flood.spec.ts'];
/** The specs that run on a site with users. */
const WITH_USERS = readdirSync(new URL('sites', import.meta.url)).map((file) =>
  file.replace('.toml', '.spec.ts'),
);
/** The specs that need a different site from the mock's. */
const REAL_NODES_ONLY = [
  'budgets.spec.ts',
  'closed.spec.ts',
  'demo.spec.ts',
  'members.spec.ts',
  'screens.spec.ts',
  ...WITH_USERS,
];
/** The spec for which `tests/tests/browser` has started nodes. */
const SPEC = process.env['LABKEEPER_SPEC'] ?? '';
/** The file that takes screenshots. */
const SHOTS = process.env['LABKEEPER_SHOTS'];

function projects() {
  if (SHOTS) return [{ name: 'pictures', testMatch: SHOTS }];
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
  // Playwright empties this folder, so runs that overlap must each have their own.
  outputDir: `../../target/browser-test/${SPEC || SHOTS?.replace('.ts', '') || 'other'}`,
  // Commands to one tag must not overlap, and the machine is shared with the cluster.
  workers: 1,
  // A failed wait should end a test first, because its message says more.
  timeout: 3 * WAIT_MS,
  // A low threshold, because the default treats different shades of grey as equal.
  expect: {
    timeout: WAIT_MS,
    toPass: { timeout: WAIT_MS },
    toHaveScreenshot: { maxDiffPixelRatio: 0.002, threshold: 0.05, stylePath: 'look-alike.css' },
  },
  snapshotPathTemplate: '{testDir}/look-alike/{arg}{ext}',
  forbidOnly: true,
  reporter: 'list',
  use: {
    actionTimeout: WAIT_MS,
    viewport: { width: 1280, height: 720 },
    // The UI's policy allows only its own styles, but the screenshot comparison adds a stylesheet.
    bypassCSP: SHOTS === 'look-alike.ts',
    screenshot: 'only-on-failure',
    launchOptions,
  },
  ...(isMock && {
    // The mock takes free ports. Playwright passes the named group to the tests as an environment
    // variable.
    webServer: {
      command: 'node ../../ui/mock/server.mjs',
      env: { LABKEEPER_MOCK_PORT: '0' },
      wait: { stdout: /nodes are at (?<LABKEEPER_HTTP>\S+)/ },
    },
  }),
});
