// Launch options for Debian's Chromium.

import { fileURLToPath } from 'node:url';

const DISABLED_FEATURES = [
  // The address bar's popups are web pages. Loading them takes 1.7 s of processor time for each
  // test.
  'WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIOmniboxFullPopup',
  // Playwright's own list, because Chromium reads only the last `--disable-features`.
  'AvoidUnnecessaryBeforeUnloadCheckSync,DestroyProfileOnBrowserClose,HttpsUpgrades,HttpsFirstBalancedModeAutoEnable,LensOverlay',
  'MediaRouter,PaintHolding,ThirdPartyStoragePartitioning,AvoidCorsURLLoaderRestartOnRedirect,OptimizationHints',
  'NetworkTimeServiceQuerying,AimEnabled,PreconnectToSearch',
];

export const launchOptions = {
  executablePath: fileURLToPath(new URL('chromium.sh', import.meta.url)),
  // No test may depend on the host's fonts, locale or time zone.
  env: {
    ...process.env,
    FONTCONFIG_FILE: fileURLToPath(new URL('fonts.conf', import.meta.url)),
    LANGUAGE: 'en_US',
    LC_ALL: 'C.UTF-8',
    TZ: 'UTC',
  },
  // The UI is served locally, so turn off the browser's own network traffic.
  args: [
    '--no-sandbox',
    '--disable-gpu',
    '--disable-quic',
    '--no-first-run',
    '--disable-background-networking',
    '--disable-component-update',
    '--disable-sync',
    `--disable-features=${DISABLED_FEATURES.join()}`,
  ],
};
