// Retakes the pictures of the README and the manual from a new `labkeeper demo`. Run it with
// `make pictures`, and look at the results.

import { chromium } from '@playwright/test';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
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
/** The chiller needs about a minute to warm its water to the alarm's limit. */
const WARM_UP_MS_MAX = 180_000;
/** The length of the animation before the power is cut. */
const BEFORE_FAILOVER_MS = 2_500;
/** The manual's tools include Pillow. */
const PYTHON = fileURLToPath(new URL('../../target/manual-tools/bin/python', import.meta.url));
const USER = 'ann';
const CHILLER = 'cryo/chiller-1';
const SETPOINT = `${CHILLER}/temperature_setpoint`;
const ALARM = `${CHILLER}/outlet_temperature/warm`;

const button = (page, name) => page.getByRole('button', { name, exact: true });
const pathOf = (name) => fileURLToPath(new URL(`../../docs/images/${name}.webp`, import.meta.url));

/** Saves the page as WebP, which takes a third of the space of PNG. */
async function save(page, name) {
  await page.screenshot({ path: pathOf(name), type: 'webp', quality: 75 });
}

/** Waits until the demo prints the address of its first node. */
async function addressOf(demo) {
  for await (const line of createInterface(demo.stderr)) {
    console.log(line);
    const [address] = /http:\/\/\S+/.exec(line) ?? [];
    if (address) return address;
  }
  throw new Error('the demo did not start');
}

/** The demo's web UI and HTTP API. */
class Lab {
  constructor(browser, address) {
    this.browser = browser;
    this.address = address;
  }

  async post(path, request) {
    const body = JSON.stringify(request);
    const response = await fetch(`${this.address}/api/v1/${path}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body,
    });
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
  }

  /** Opens a page in a new browser profile, so that it has no draft from an earlier picture. */
  async open(path, height) {
    const page = await this.browser.newPage({
      viewport: { width: 1280, height },
      deviceScaleFactor: 1.5,
      reducedMotion: 'reduce',
    });
    // On a busy machine, a page or a screenshot can take longer than the default of 30 s.
    page.setDefaultTimeout(WARM_UP_MS_MAX);
    await page.goto(`${this.address}/${path}`);
    await page.getByTestId('link').getByText('Connected').waitFor();
    await page.getByRole('button', { name: 'Your name?' }).click();
    await page.locator('#your-name').fill(USER);
    await page.keyboard.press('Enter');
    await page.locator('#your-name').waitFor({ state: 'hidden' });
    await page.evaluate(() => document.activeElement.blur());
    return page;
  }

  /** Takes a picture of a page, after `prepare` has operated it or waited for its contents. */
  async picture(name, path, height, prepare) {
    const page = await this.open(path, height);
    await prepare(page);
    await page.mouse.move(0, 0);
    await page.waitForTimeout(SETTLE_MS);
    await save(page, name);
    await page.close();
  }
}

async function showNormalOperation(lab) {
  await lab.picture('demo', '', 912, async (page) => {
    await page.getByRole('button', { name: 'Gate: open' }).waitFor();
    await page.getByRole('button', { name: 'Door: closed' }).waitFor();
  });
  await lab.picture('screen-editor', 'screens/furnace', 960, async (page) => {
    await button(page, 'Edit').click();
    await page.getByTestId('slot').nth(1).click();
  });
  await lab.picture('setpoint', `tags?of=${SETPOINT}`, 900, async (page) => {
    const panel = page.getByRole('region', { name: 'Setpoint', exact: true });
    await page.getByLabel('Filter').fill(CHILLER);
    await panel.getByRole('button', { name: /^Set/ }).click();
    await panel.getByLabel('New value').fill('12.5');
    await button(panel, 'Review').click();
    await panel.getByTestId('review').waitFor();
  });
  await lab.picture('presets', 'presets?of=standby', 640, async (page) => {
    await button(page, 'Restore …').click();
    await page.getByRole('button', { name: /^Restore \d+ rows/ }).waitFor();
  });
  await lab.post('logbook/add', {
    actor: USER,
    content: { text: 'Sample 7 mounted, pump-down started', atUnixMs: Date.now() - 56 * 60_000 },
  });
  const traces = [
    'vacuum/chamber/pressure:lane1:log',
    'furnace/furnace-1/zone1_temperature:lane2',
    'furnace/furnace-1/zone1_output:lane2:right',
  ];
  await lab.picture('trends', `trends?of=${traces.join()}&window=1h`, 800, (page) =>
    page.locator('canvas').first().waitFor(),
  );
}

/** The demo has its program only if LABKEEPER_PYTHON has the package. */
async function showRuns(lab) {
  const start = (label, rise, points) =>
    lab.post('runs/start', {
      actor: USER,
      requestId: crypto.randomUUID(),
      program: 'step-response',
      label,
      queue: true,
      parameters: [
        { name: 'rise', value: { number: rise } },
        { name: 'points', value: { integer: points } },
      ],
    });
  await lab.picture('run-form', 'runs', 560, async (page) => {
    await button(page, 'Start …').click();
    await page.getByLabel('Label').fill('Clean condenser');
  });
  await start('Before cleaning', 1, 5);
  await start('Clean condenser', 4, 50);
  await start('Larger step', 8, 60);
  await start('Cooling', -4, 60);
  await lab.picture('runs', 'runs', 860, (page) =>
    page
      .getByTestId('rows')
      .getByText(/^[34]\d rows/)
      .waitFor({ timeout: WARM_UP_MS_MAX }),
  );
  for (const id of [4, 3, 2]) await lab.post('runs/stop', { actor: USER, id });
}

/** Records what a page shows during `act`, and saves it as an animated WebP file. */
async function animate(page, name, act) {
  const frames = await mkdtemp(join(tmpdir(), 'labkeeper-frames-'));
  const session = await page.context().newCDPSession(page);
  // Each file is named after its time in ms, so that the animation has the real speed.
  session.on('Page.screencastFrame', ({ data, metadata, sessionId }) => {
    writeFileSync(join(frames, `${Math.round(metadata.timestamp * 1000)}.png`), data, 'base64');
    session.send('Page.screencastFrameAck', { sessionId }).catch(() => {});
  });

  await session.send('Page.startScreencast', { format: 'png', maxWidth: 1280 });
  await act();
  await session.detach();

  const script = fileURLToPath(new URL('../../scripts/manual/animate.py', import.meta.url));
  execFileSync(PYTHON, [script, frames, pathOf(name)], { stdio: 'inherit' });
  await rm(frames, { recursive: true });
}

async function showFailover(lab) {
  const page = await lab.open('', 720);
  const furnaceNode = page.getByRole('listitem', { name: 'lab-b' });
  await button(page, 'Gate: open').waitFor();
  await button(furnaceNode, 'Cut the power').hover();
  await page.waitForTimeout(SETTLE_MS);

  await animate(page, 'failover', async () => {
    await page.waitForTimeout(BEFORE_FAILOVER_MS);
    await button(furnaceNode, 'Cut the power').click();
    await page.getByText('No command was lost.').waitFor();
    await page.waitForTimeout(SETTLE_MS);
  });

  await button(furnaceNode, 'Switch on').click();
  await button(furnaceNode, 'Cut the power').waitFor();
  await page.close();
  await lab.picture('cluster', 'cluster', 780, (page) => page.getByText('lab-c').first().waitFor());
}

async function showAlarm(lab) {
  await lab.post('commands', {
    actor: USER,
    id: crypto.randomUUID(),
    tag: SETPOINT,
    value: { number: 33 },
    reason: 'warm the shield before venting',
  });
  await lab.picture('alarms', `alarms?of=${ALARM}`, 620, (page) =>
    page.locator(`tr[data-alarm="${ALARM}"]`).waitFor({ timeout: WARM_UP_MS_MAX }),
  );
  await lab.picture('overview', 'overview', 860, (page) =>
    page.getByText('Look whether the chiller runs').first().waitFor(),
  );
  await lab.post('alarms/comment', {
    actor: USER,
    alarm: ALARM,
    reason: 'expected while the shield warms up',
  });
  await lab.post('logbook/add', {
    actor: USER,
    content: {
      text: 'Leak test in progress. Do not open the vent valve.',
      about: ['vacuum/stand-1'],
    },
  });
  await lab.picture('logbook', 'logbook', 660, (page) =>
    page.getByText('Leak test').first().waitFor(),
  );
}

/** Edits the demo's configuration, so it comes last. */
async function showEditing(lab) {
  await lab.picture('edit-alarm', `configure?tab=alarm&of=${ALARM}`, 840, async (page) => {
    await page.getByLabel(/^High/).fill('28');
    await button(page, 'Review').click();
    await page.getByLabel('Reason').fill('warmer water in summer');
  });
  const { site, version } = await (await fetch(`${lab.address}/api/v1/site`)).json();
  await lab.picture('add-device', 'configure?tab=device', 780, async (page) => {
    await page.getByLabel('Name', { exact: true }).fill('chiller-3');
    await page.getByLabel('Address', { exact: true }).fill(site.devices['chiller-1'].address);
    await page.getByLabel('Registers', { exact: true }).fill('input:0..7');
    await button(page, 'Probe').click();
    await page.getByRole('checkbox', { name: 'input:0' }).check();
    await page.getByLabel('Read input:0 as').selectOption({ index: 3 });
    await page.getByLabel('Tag name').fill('outlet_temperature');
    await page.getByLabel('Unit', { exact: true }).fill('degC');
  });
  const edits = [
    {
      path: ['devices', 'chiller-1', 'tags', 'outlet_temperature', 'alarms', 'warm', 'hi'],
      json: '28',
    },
  ];
  await lab.post('site/edit', {
    actor: USER,
    reason: 'warmer water in summer',
    baseVersion: version,
    edits,
  });
  await lab.picture('versions', 'configure?tab=versions', 560, (page) =>
    page.getByText('warmer water').waitFor(),
  );
}

const dir = await mkdtemp(join(tmpdir(), 'labkeeper-pictures-'));
const browser = await chromium.launch(launchOptions);
const demo = spawn(BINARY, ['demo', '--dir', dir, '--base-port', BASE_PORT], {
  stdio: ['ignore', 'ignore', 'pipe'],
});
const exited = once(demo, 'exit');
try {
  const lab = new Lab(browser, await addressOf(demo));
  await showNormalOperation(lab);
  await showRuns(lab);
  await showFailover(lab);
  await showAlarm(lab);
  await showEditing(lab);
} finally {
  await browser.close();
  demo.kill();
  await exited;
  await rm(dir, { recursive: true });
}
