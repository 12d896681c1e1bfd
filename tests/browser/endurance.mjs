// Keeps the UI open throughout `make endurance`. Each line on standard input is an expected value
// of the tag. Once the UI shows that value, the script prints the connection status as one line.

import { chromium, expect as defaultExpect } from '@playwright/test';
import { createInterface } from 'node:readline';
import { launchOptions } from './chromium.mjs';

const [url, tag] = process.argv.slice(2);
// The longest time that a site may take to settle.
const expect = defaultExpect.configure({ timeout: 30_000 });
const browser = await chromium.launch(launchOptions);
const page = await browser.newPage();
const errors = [];
page.on('pageerror', (error) => errors.push(error.message));
page.on('console', (message) => {
  // The browser itself logs each request that fails or is refused.
  if (
    message.type() === 'error' &&
    !/WebSocket connection|Failed to load resource/.test(message.text())
  )
    errors.push(message.text());
});
await page.goto(url);
page.on('load', () => errors.push('the page was loaded again'));
// Also show the neighbouring tags, which change all the time.
await page.getByLabel('Filter').fill(tag.slice(0, -1));

/** Returns the id of the node that served the UI. */
async function originNodeId() {
  const { origin } = new URL(url);
  const { nodes } = await (await fetch(`${origin}/api/v1/cluster`)).json();
  return nodes.find(({ http }) => http === origin).id;
}

let originId = await originNodeId();
const [row, link] = [page.locator(`[data-row="${tag}"]`), page.getByTestId('link')];
for await (const value of createInterface({ input: process.stdin })) {
  await expect(link).toHaveText(/^Connected.*: \S+ leads, term \d+, /);
  await expect(row.getByTestId('value')).toHaveText(value);
  await expect(row.locator('.quality').first()).toHaveText('Good');
  // While its node is not a member, the other nodes refuse the UI as a foreign origin.
  const previousOriginId = originId;
  originId = await originNodeId();
  expect(
    errors
      .splice(0)
      .filter(
        (error) => originId === previousOriginId || !error.includes('blocked by CORS policy'),
      ),
  ).toEqual([]);
  console.log(JSON.stringify(await link.textContent()));
}
await browser.close();
