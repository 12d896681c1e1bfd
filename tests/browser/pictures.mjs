// Retakes the README's two pictures from a new `labkeeper demo`: its start screen, and the same screen during a failover. Run it with
// `make pictures`.

import { chromium } from '@playwright/test';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { launchOptions } from './chromium.mjs';

const [BINARY = 'labkeeper'] = process.argv.slice(2);
/** Ports that a demo with the default options does not use. */
const BASE_PORT = '9600';
/** Time for the plots to load their history, after the first values have arrived. */
const SETTLE_MS = 5_000;
const pathOf = (name) => fileURLToPath(new URL(`../../docs/images/${name}.png`, import.meta.url));

/** Waits until the demo prints the address of its first node. */
async function addressOf(demo) {
  for await (const line of createInterface(demo.stderr)) {
    console.log(line);
    const [address] = /http:\/\/\S+/.exec(line) ?? [];
    if (address) return address;
  }
  throw new Error('the demo did not start');
}

async function takePictures(browser, address) {
  const page = await browser.newPage({ viewport: { width: 1280, height: 884 }, deviceScaleFactor: 1.5, reducedMotion: 'reduce' });
  await page.goto(address);
  await page.getByRole('button', { name: 'Gate: open' }).waitFor();
  await page.getByRole('button', { name: 'Door: closed' }).waitFor();
  await page.waitForTimeout(SETTLE_MS);
  await page.screenshot({ path: pathOf('demo') });

  // lab-c owns the vacuum stand. As the leader, its death shows both an election and a takeover.
  await page.request.post(`${address}/api/v1/cluster/transfer-leader`, { data: { node: 'lab-c' }, failOnStatusCode: true });
  await page.getByTestId('link').getByText('lab-c leads').waitFor();
  await page.reload();
  await page.getByRole('button', { name: 'Gate: open', exact: true }).waitFor();
  await page.waitForTimeout(SETTLE_MS);
  // The button "Kill the leader" sends the same request.
  const { demonstration } = await (await page.request.get(`${address}/api/v1/cluster`)).json();
  const outage = page.request.post(`${demonstration}/kill-leader`, { headers: { origin: address }, timeout: 0, failOnStatusCode: true });
  await page.waitForFunction(() => document.querySelector('[data-symbol=pump] pattern'));
  await page.screenshot({ path: pathOf('failover') });
  await outage;
}

const dir = await mkdtemp(join(tmpdir(), 'labkeeper-pictures-'));
const browser = await chromium.launch(launchOptions);
const demo = spawn(BINARY, ['demo', '--dir', dir, '--base-port', BASE_PORT], { stdio: ['ignore', 'ignore', 'pipe'] });
const exited = once(demo, 'exit');
try {
  await takePictures(browser, await addressOf(demo));
} finally {
  await browser.close();
  demo.kill();
  await exited;
  await rm(dir, { recursive: true });
}
