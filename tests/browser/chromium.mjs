// How Debian's chromium is started.

export const launchOptions = {
  executablePath: process.env['LABKEEPER_CHROMIUM'] ?? '/usr/bin/chromium',
  // The page is served by this machine; a browser that phones home meanwhile proves nothing.
  args: [
    '--no-sandbox',
    '--disable-gpu',
    '--disable-quic',
    '--no-first-run',
    '--disable-background-networking',
    '--disable-component-update',
    '--disable-sync',
  ],
};
