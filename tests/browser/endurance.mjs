// The page that stays open all through `make endurance`. Each line of standard input is a value that a tag must come to show, and is
// answered by one line.

import { chromium, expect as impatient } from '@playwright/test';
import { createInterface } from 'node:readline';
import { launchOptions } from './chromium.mjs';

const [url, tag] = process.argv.slice(2);
// As long as a site may take to settle.
const expect = impatient.configure({ timeout: 30_000 });
const browser = await chromium.launch(launchOptions);
const page = await browser.newPage();
const errors = [];
page.on('pageerror', (error) => errors.push(error.message));
page.on('console', (message) => {
  // The browser itself reports each request that a node does not answer, or refuses.
  if (message.type() === 'error' && !/WebSocket connection|Failed to load resource/.test(message.text())) errors.push(message.text());
});
await page.goto(url);
page.on('load', () => errors.push('the page was loaded again'));
// With its neighbours, which change all day.
await page.getByLabel('Filter').fill(tag.slice(0, -1));

/** The number in the site of the node that the page came from. */
async function numberOfOrigin() {
  const { origin } = new URL(url);
  const { nodes } = await (await fetch(`${origin}/api/v1/cluster`)).json();
  return nodes.find(({ http }) => http === origin).id;
}

let number = await numberOfOrigin();
const [row, link] = [page.locator(`[data-row="${tag}"]`), page.getByTestId('link')];
for await (const value of createInterface({ input: process.stdin })) {
  await expect(link).toHaveText(/^\S+ leads, term \d+, /);
  await expect(row.getByTestId('value')).toHaveText(value);
  await expect(row.locator('.quality').first()).toHaveText('Good');
  // While its node is no member, the others refuse the page as a foreign one.
  const before = number;
  number = await numberOfOrigin();
  expect(errors.splice(0).filter((error) => number === before || !error.includes('blocked by CORS policy'))).toEqual([]);
  console.log(JSON.stringify(await link.textContent()));
}
await browser.close();
