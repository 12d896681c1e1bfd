// Accessibility, fonts and layout, in both themes and on small screens.

import { readdirSync, readFileSync } from 'node:fs';
import type { Locator } from '@playwright/test';
import { violations } from './axe';
import { expect, type LabPage, test } from './lab-page';
import { hasHarness, isMock, nodeUrls, withSite, WRITABLE_TAG } from './nodes';

/**
 * Tags whose values and setpoints are −115.5 and 45 000. Nodes that the tests did not start may not
 * have them.
 */
const LONG_VALUE_TAGS = hasHarness
  ? ['magnet/magnet-1/current', 'vacuum/stand-1/turbo_speed']
  : [WRITABLE_TAG];

for (const colorScheme of ['light', 'dark'] as const) {
  test(`no accessibility violations, ${colorScheme}`, async ({ lab }) => {
    // About a dozen pages, each of which takes a second or two.
    test.slow();
    await lab.page.emulateMedia({ colorScheme });
    await lab.open(nodeUrls()[0] as string);
    await expect(lab.rows.first()).toBeVisible();
    for (const at of await lab.pages()) {
      await lab.goTo(at);
      expect(await violations(lab), at).toEqual([]);
    }
    await lab.goTo('Tags');
    await lab.rows.first().click();
    await lab.page.keyboard.type('p g');
    expect(await violations(lab), 'the segment dialog').toEqual([]);
    await lab.page.keyboard.press('Escape');
    await lab.page.getByRole('button', { name: 'Columns' }).click();
    await lab.filter(WRITABLE_TAG);
    await lab.doubleClickRow(WRITABLE_TAG);
    await lab.panel.getByLabel('New value').fill('-99999');
    expect(await violations(lab)).toEqual([]);
    await lab.panel.getByRole('button', { name: 'Review' }).click();
    expect(await violations(lab)).toEqual([]);
    await lab.open(nodeUrls()[0] as string, `devices?of=${WRITABLE_TAG}`);
    await expect(lab.rows.first()).toBeVisible();
    expect(await violations(lab), 'a device').toEqual([]);
  });
}

/**
 * Resizes the viewport, and waits until the layout has settled. Tables and trees measure themselves
 * after a resize and lay out again, which takes several frames.
 */
async function resize(lab: LabPage, width: number): Promise<void> {
  await lab.page.setViewportSize({ width, height: 720 });
  await lab.page.evaluate(async (width) => {
    const STABLE_FRAMES = 3;
    const layout = () => {
      const measured = [...document.querySelectorAll<HTMLElement>('[role=grid], [role=tree]')];
      const sizes = measured.map(({ clientWidth, className, style }) => [
        clientWidth,
        className,
        style.getPropertyValue('--tracks'),
      ]);
      return JSON.stringify([document.documentElement.scrollWidth, sizes]);
    };
    let previous = '';
    for (let stable = 0; stable < STABLE_FRAMES;) {
      await new Promise(requestAnimationFrame);
      const current = layout();
      stable = innerWidth === width && current === previous ? stable + 1 : 0;
      previous = current;
    }
  }, width);
}

test('nothing is cut off at any width', async ({ lab }) => {
  await lab.open(nodeUrls()[0] as string);
  for (const at of await lab.pages()) {
    await lab.goTo(at);
    for (const width of [1280, 800, 400, 360]) {
      await resize(lab, width);
      expect(
        await lab.page.evaluate(() => document.documentElement.scrollWidth),
        `${at} at ${width}`,
      ).toBe(width);
    }
  }
});

/** Returns the cells whose text overflows the cell or the table, and so could be misread. */
function truncatedCells(lab: LabPage): Promise<string[]> {
  return lab.page.evaluate(() =>
    [...document.querySelectorAll('[role=gridcell]')].flatMap((cell) => {
      const range = document.createRange();
      range.selectNodeContents(cell);
      const [text, box, table] = [range, cell, cell.closest('[role=grid]') as Element].map((each) =>
        each.getBoundingClientRect(),
      );
      if (!text || !box || !table || text.width === 0) return [];
      const fits =
        text.left >= Math.max(box.left, table.left) - 1 &&
        text.right <= Math.min(box.right, table.right) + 1;
      return fits ? [] : [`${cell.className}: ${cell.textContent}`];
    }),
  );
}

test('no number, sign or state is truncated at any width', async ({ lab }) => {
  const checkAllWidths = async (label: string) => {
    for (const width of [1280, 1100, 975, 800, 700, 400, 360]) {
      await resize(lab, width);
      expect(await truncatedCells(lab), `${label} at ${width}`).toEqual([]);
    }
    await resize(lab, 1280);
  };
  await lab.open(nodeUrls()[0] as string);
  await expect(lab.rows.first()).toBeVisible();
  await checkAllWidths('all tags');
  for (const tag of LONG_VALUE_TAGS) {
    await lab.filter(tag);
    await expect(lab.rows).toHaveCount(1);
    await checkAllWidths(tag);
  }
  // The panel of a selected tag leaves less room.
  await lab.rows.first().click();
  await expect(lab.panel).toBeVisible();
  await checkAllWidths('a selected tag');
  await lab.open(nodeUrls()[0] as string, `devices?of=${LONG_VALUE_TAGS[0]}`);
  await expect(lab.rows.first()).toBeVisible();
  await checkAllWidths('a device');
});

/**
 * Returns the texts that end in an ellipsis. Descriptions, comments and the details of log entries
 * may.
 */
function cutNames(lab: LabPage): Promise<string[]> {
  return lab.page.evaluate(() =>
    [...document.querySelectorAll('main *')]
      .filter(
        (each) =>
          getComputedStyle(each).textOverflow === 'ellipsis' && each.scrollWidth > each.clientWidth,
      )
      .filter((each) => !each.closest('[data-prose]'))
      .map((each) => each.textContent ?? ''),
  );
}

test('no name is cut at 1280 px, also with a panel open', async ({ lab }) => {
  test.skip(isMock || !hasHarness, 'it changes the site configuration');
  // It visits every page, and loads four of them again.
  test.slow();
  await withSite(
    ({ devices }) => {
      for (const { tags } of Object.values(devices))
        for (const [name, tag] of Object.entries(tags))
          tag.display = { title: `Second stage of the cold head, ${name}` };
      const { tags } = devices['cryostat-1']!;
      tags['radiation_shield_temperature_of_the_second_stage'] = { ...tags['shield'], alarms: [] };
    },
    async () => {
      await lab.open(nodeUrls()[0] as string);
      await resize(lab, 1280);
      for (const at of await lab.pages()) {
        await lab.goTo(at);
        await resize(lab, 1280);
        expect(await cutNames(lab), at).toEqual([]);
      }
      for (const at of ['', 'tags', 'devices', 'trends']) {
        await lab.open(nodeUrls()[0] as string, `${at}?of=${WRITABLE_TAG}`);
        await expect(
          lab.page.getByText('Second stage of the cold head, temperature_setpoint').first(),
        ).toBeVisible();
        await resize(lab, 1280);
        expect(await cutNames(lab), `${at} with a selected tag`).toEqual([]);
      }
    },
  );
});

test('a phone shows the whole trend of a tag', async ({ lab }) => {
  await lab.page.setViewportSize({ width: 400, height: 720 });
  await lab.open(nodeUrls()[0] as string);
  await lab.row(WRITABLE_TAG).click();
  const bottom = async (of: Locator) => {
    const box = await of.boundingBox();
    return (box?.y ?? Number.NaN) + (box?.height ?? Number.NaN);
  };
  const plot = lab.page.getByTestId('trend').getByRole('img');
  await expect(plot).toBeVisible();
  expect(await bottom(plot)).toBeLessThan(await bottom(lab.panel));
});

test('the UI’s own fonts have every character of its source and of common units', async ({
  lab,
}) => {
  const folder = new URL('../../ui/src/', import.meta.url);
  const source = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((name) => /(?<!\.test|\.d)\.(ts|svelte|css)$/.test(name))
    .map((name) => readFileSync(new URL(name, folder), 'utf8'))
    .join('')
    .replace(/\\u([\da-f]{4})/gi, (_, hex: string) =>
      String.fromCharCode(Number.parseInt(hex, 16)),
    );
  // Micro and ohm each have two code points.
  const characters = new Set(`${source}\u00b5\u03bc\u03a9\u2126°Å±²³⁻₂‰√Δ`.match(/[^\0-\x7f]/gu));
  await lab.open(nodeUrls()[0] as string, 'commands');
  await lab.usesOwnFonts();
  // `fonts.conf` leaves the browser no other font, so a missing character looks like a code point
  // that is not assigned.
  const missing = await lab.page.evaluate(
    (characters) => {
      const imageOf = (character: string) => {
        const context = new OffscreenCanvas(32, 32).getContext('2d')!;
        context.font = `20px ${getComputedStyle(document.body).fontFamily}`;
        context.fillText(character, 4, 24);
        return context.getImageData(0, 0, 32, 32).data.join();
      };
      return characters.filter((character) => imageOf(character) === imageOf('\u0378'));
    },
    [...characters, '温'],
  );
  expect(missing, 'only the Chinese character, which shows that the check works').toEqual(['温']);
});

test('a canvas is first painted when the font has loaded, and its digits have one width', async ({
  lab,
}) => {
  // Stop the page's timers, so that it waits for its fonts however busy the machine is.
  await lab.page.clock.install({ time: 0 });
  await lab.page.clock.pauseAt(Date.now());
  await lab.page.route('**/*.woff2', async (route) => {
    await new Promise((resolve) => setTimeout(resolve, 1_000));
    await expect(lab.link, 'the UI waits for its fonts').toHaveCount(0);
    await route.continue();
  });
  await lab.page.addInitScript(() => {
    const { prototype } = CanvasRenderingContext2D;
    const { fillText } = prototype;
    prototype.fillText = function () {
      prototype.fillText = fillText;
      const widths = new Set(
        [...'0123456789'].map((digit) => this.measureText(digit.repeat(3)).width),
      ).size;
      Object.assign(globalThis, {
        firstText: { font: this.font, isLoaded: document.fonts.check(this.font), widths },
      });
    };
  });
  await lab.page.goto(`${nodeUrls()[0]}/trends?of=${WRITABLE_TAG}`);
  await lab.usesOwnFonts();
  await lab.page.clock.resume();
  await expect
    .poll(() => lab.page.evaluate('globalThis.firstText'))
    .toEqual({ font: expect.stringContaining('px "Source Sans 3"'), isLoaded: true, widths: 1 });
});

test('the UI starts although its fonts never arrive', async ({ lab }) => {
  await lab.page.route('**/*.woff2', () => {});
  await lab.page.goto(nodeUrls()[0] as string, { waitUntil: 'commit' });
  await lab.isLive();
});
