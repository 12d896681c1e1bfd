// The page object and the fixtures for the browser tests.

import { test as base, expect, type Locator, type Page } from '@playwright/test';
import { readFile } from 'node:fs/promises';

export { expect };

/**
 * A test that fails on any error that the page logs, such as a violation of its content security
 * policy.
 */
export const test = base.extend<{ lab: LabPage; expectsNodeFailures: boolean; isRefused: boolean }>(
  {
    /** Whether nodes die in the test. The browser itself logs each request to a dead node. */
    expectsNodeFailures: [false, { option: true }],
    /** Whether a node refuses a request. The browser logs that too. */
    isRefused: [false, { option: true }],
    lab: async ({ page, expectsNodeFailures, isRefused }, use) => {
      const errors: string[] = [];
      const isExpected = (text: string) =>
        text.includes('WebSocket connection') ||
        (expectsNodeFailures && text.includes('net::ERR_')) ||
        (isRefused && text.includes('responded with a status'));
      page.on('pageerror', (error) => errors.push(error.message));
      page.on('console', (message) => {
        if (message.type() === 'error' && !isExpected(message.text())) errors.push(message.text());
      });
      await use(new LabPage(page));
      expect(errors).toEqual([]);
    },
  },
);

export class LabPage {
  readonly link: Locator;
  readonly rows: Locator;
  readonly panel: Locator;

  constructor(readonly page: Page) {
    this.link = page.getByTestId('link');
    this.rows = page.locator('[data-row]');
    this.panel = page.getByRole('region', { name: 'Setpoint', exact: true });
  }

  /** Opens a page on a node, and waits until it is live. */
  async open(node: string, at = 'tags'): Promise<void> {
    await this.page.goto(`${node}/${at}`);
    await this.isLive();
  }

  async isLive(): Promise<void> {
    await expect(this.link).toHaveText(/^Connected.*: \S+ leads, term \d+, /);
  }

  /** Checks that the UI's two fonts have loaded, and that no element asks for another. */
  async usesOwnFonts(): Promise<void> {
    await expect
      .poll(() => this.page.evaluate(() => [...document.fonts].map(({ status }) => status)))
      .toEqual(['loaded', 'loaded']);
    const others = await this.page.evaluate(() =>
      [...document.querySelectorAll('body *')]
        .filter((each) => each.textContent || each.matches('input, textarea'))
        .filter((each) => !/^"(Source Sans 3|Fira Code)"/.test(getComputedStyle(each).fontFamily))
        .map((each) => each.outerHTML),
    );
    expect(others).toEqual([]);
  }

  /** Returns the entries of the navigation, each with the titles of its pages. */
  private async entries(): Promise<{ link: Locator; titles: string[] }[]> {
    const links = this.page.getByRole('navigation', { name: 'Pages' }).locator('> a');
    await links.first().waitFor();
    const titles = await links.evaluateAll((all) =>
      all.map((link) => {
        // The tooltip of an entry with tabs lists them.
        const tabs = link.getAttribute('title')?.split(', ') ?? [];
        return tabs.length > 1 ? tabs : [link.textContent?.trim() ?? ''];
      }),
    );
    return titles.map((each, index) => ({ link: links.nth(index), titles: each }));
  }

  /** Returns the titles of all pages in the navigation, including the tabs of its entries. */
  async pages(): Promise<string[]> {
    return (await this.entries()).flatMap(({ titles }) => titles);
  }

  /**
   * Goes to a page with digit keys or click events, because on a phone its entry may be behind
   * "More".
   */
  async goTo(title: string): Promise<void> {
    const follow = async (link: Locator) => {
      const digit = await link.getAttribute('aria-keyshortcuts');
      await (digit ? this.page.keyboard.press(digit) : link.dispatchEvent('click'));
    };

    const entry = (await this.entries()).find(({ titles }) => titles.includes(title));
    if (!entry) throw new Error(`the navigation has no page ${title}`);

    const tab = this.page
      .getByRole('navigation', { name: /^Tabs of/ })
      .getByRole('link', { name: title });
    if (!(await tab.isVisible()) || entry.titles[0] === title) await follow(entry.link);
    if (entry.titles[0] !== title) await follow(tab);
    await expect(this.page.getByRole('heading', { level: 1 }).first()).toHaveText(title);
  }

  /** Clicks a button, and returns the file that it downloads. */
  async saved(name: string): Promise<string> {
    const [file] = await Promise.all([
      this.page.waitForEvent('download'),
      this.page.getByRole('button', { name, exact: true }).click(),
    ]);
    return readFile(await file.path(), 'utf8');
  }

  async filter(text: string): Promise<void> {
    await this.page.getByLabel('Filter').fill(text);
  }

  /** Returns a tag's row. */
  row(tag: string): Locator {
    return this.page.locator(`[data-row="${tag}"]`);
  }

  /**
   * Double-clicks a tag's name. The first click opens the panel, which can remove other columns
   * during the second click.
   */
  async doubleClickRow(tag: string): Promise<void> {
    await this.row(tag).dblclick({ position: { x: 60, y: 10 } });
  }

  cell(tag: string, column: 'value' | 'unit' | 'quality' | 'age' | 'setpoint' | 'owner'): Locator {
    return this.row(tag).locator(`.${column}`).first();
  }

  step(name: string): Locator {
    return this.panel.locator('li').filter({ hasText: name });
  }

  /** Waits until the command has completed all four steps. */
  async isVerified(): Promise<void> {
    for (const name of ['Requested', 'Committed', 'Written', 'Verified']) {
      await expect(this.step(name)).toHaveAttribute('data-state', 'done');
      await expect(this.step(name).locator('.time')).toHaveText(/^\d\d:\d\d:\d\d\.\d{3}$/);
    }
  }
}
