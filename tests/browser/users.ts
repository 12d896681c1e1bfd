// Helpers for the specs that have a file in `sites`, and so run on a site with authentication:
// users, the command line, Python devices, and a leader that dies during a request.

import { execFile } from 'node:child_process';
import { createHash, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { Route } from '@playwright/test';
import { launchOptions } from './chromium.mjs';
import type { LabPage } from './lab-page';
import { cluster, getJson, inject, nodeUrls, post } from './nodes';

/** The grant of each user. The two areas are the segments cryo and furnace. */
const GRANTS = {
  ada: 'admin',
  erin: 'engineer@segment/cryo',
  frank: 'engineer@segment/furnace',
  olga: 'operator@segment/cryo',
  felix: 'operator@segment/furnace',
  vera: 'viewer',
};
const PASSWORD = 'helium boils at 4.2';

/** Returns launch options that trust chains with this certificate's key. */
export function trustCertificate({ publicKey }: X509Certificate) {
  const key = createHash('sha256').update(publicKey.export({ type: 'spki', format: 'der' }));
  return {
    ...launchOptions,
    args: [...launchOptions.args, `--ignore-certificate-errors-spki-list=${key.digest('base64')}`],
  };
}

/** The options of such a spec: `test.use(siteWithUsers())`. */
export function siteWithUsers() {
  const ca = new X509Certificate(readFileSync(process.env['NODE_EXTRA_CA_CERTS'] ?? ''));
  return { isRefused: true, expectsNodeFailures: true, launchOptions: trustCertificate(ca) };
}

/** Opens a page and logs in. The user is created at the first login. */
export async function logIn(
  lab: LabPage,
  name: keyof typeof GRANTS,
  at = '',
  node = nodeUrls()[0],
): Promise<void> {
  const { people = [] } = await getJson<{ people?: { name: string }[] }>('/api/v1/people');
  if (!people.some((person) => person.name === name))
    await post('people', { name, grants: [GRANTS[name]], password: PASSWORD }, {});
  await lab.page.goto(`${node}/${at}`);
  const dialog = lab.page.getByRole('dialog', { name: 'Log in' });
  await dialog.getByLabel('Name', { exact: true }).fill(name);
  await dialog.getByLabel('Password', { exact: true }).fill(PASSWORD);
  await lab.page.keyboard.press('Enter');
  await lab.isLive();
}

/** Runs the command line as an admin, and returns its output. Throws if it fails. */
export async function labkeeper(...args: string[]): Promise<string> {
  return (await promisify(execFile)(process.env['LABKEEPER_BIN'] ?? '', args)).stdout;
}

/**
 * Installs the code in `drivers/FOLDER`, and adds a device for each entry, such as
 * `{ 'cryo/stage': 'Stage' }`.
 */
export async function addPythonDevices(
  folder: string,
  classes: Record<string, string>,
): Promise<void> {
  const code = fileURLToPath(new URL(`drivers/${folder}`, import.meta.url));
  const scratch = await mkdtemp(join(tmpdir(), 'labkeeper-site-'));
  const file = join(scratch, 'site.toml');
  await labkeeper('driver', 'install', code);
  await writeFile(file, await labkeeper('site', 'show'));
  for (const [path, name] of Object.entries(classes)) {
    const [segment = '', device = ''] = path.split('/');
    await labkeeper(
      'driver',
      'tags',
      code,
      '--class',
      name,
      '--site',
      file,
      '--segment',
      segment,
      '--device',
      device,
      '--link',
      'own',
    );
  }
  await labkeeper('site', 'apply', file, '--yes');
  await rm(scratch, { recursive: true });
}

/**
 * Kills the leader during the page's next POST to `path`, such as "site/apply". The request is lost
 * with the leader, or the site executes it and the response is lost. `restore()` starts the node
 * again.
 */
export async function killLeaderDuring(
  lab: LabPage,
  path: string,
  lost: 'request' | 'response',
): Promise<void> {
  const { leader } = await cluster();
  let isKilled = false;
  await lab.page.route(`**/api/v1/${path}`, async (route: Route) => {
    if (isKilled || route.request().method() !== 'POST') return route.fallback();
    isKilled = true;
    if (lost === 'response') await route.fetch();
    await inject('fail', leader);
    // The page may have given up on the request by now.
    await route.abort('connectionreset').catch(() => {});
  });
}
