// Colour signals a problem. It is absent in normal operation, and is never the only signal.

import { expect, type LabPage, test } from './lab-page';
import { clearAlarms, isMock, nodeUrls, inject } from './nodes';

const [NODE = ''] = nodeUrls();

/**
 * Minimum chroma that counts as colour: the difference between the largest and smallest RGB
 * component, from 0 to 255.
 */
const CHROMA_MIN = 48;

/**
 * Returns the colours in a screenshot that are neither grey nor allowed, in CSS notation with their
 * pixel counts.
 */
async function unexpectedColours(lab: LabPage, allowed: readonly string[]): Promise<string[]> {
  const screenshot = (await lab.page.screenshot({ animations: 'disabled' })).toString('base64');
  const blank = await lab.page.context().newPage();
  const found = await blank.evaluate(
    async ([screenshot, allowed, chromaMin]) => {
      const hueOf = (r: number, g: number, b: number) => {
        const [brightest, chroma] = [Math.max(r, g, b), Math.max(r, g, b) - Math.min(r, g, b)];
        const sector =
          brightest === r
            ? (g - b) / chroma
            : brightest === g
              ? 2 + (b - r) / chroma
              : 4 + (r - g) / chroma;
        return (sector * 60 + 360) % 360;
      };
      const hues = allowed.map((colour) =>
        hueOf(...((colour.match(/\d+/g) ?? []).map(Number) as [number, number, number])),
      );
      const image = await createImageBitmap(
        await (await fetch(`data:image/png;base64,${screenshot}`)).blob(),
      );
      const canvas = new OffscreenCanvas(image.width, image.height).getContext('2d')!;
      canvas.drawImage(image, 0, 0);
      const { data } = canvas.getImageData(0, 0, image.width, image.height);
      const counts = new Map<string, number>();
      for (let at = 0; at < data.length; at += 4) {
        const [r = 0, g = 0, b = 0] = data.subarray(at, at + 3);
        if (Math.max(r, g, b) - Math.min(r, g, b) < chromaMin) continue;
        // Antialiasing mixes edges with the background, which shifts the hue slightly.
        if (hues.some((hue) => Math.abs(((hueOf(r, g, b) - hue + 540) % 360) - 180) < 12)) continue;
        counts.set(`rgb(${r} ${g} ${b})`, (counts.get(`rgb(${r} ${g} ${b})`) ?? 0) + 1);
      }
      return [...counts]
        .sort(([, a], [, b]) => b - a)
        .map(([colour, count]) => `${colour}: ${count}`);
    },
    [screenshot, allowed, CHROMA_MIN] as const,
  );
  await blank.close();
  return found.slice(0, 5);
}

/** Resolves the UI's CSS colour variables. */
const coloursOf = (lab: LabPage, names: readonly string[]) =>
  lab.page.evaluate((names) => {
    const probe = document.body.appendChild(document.createElement('i'));
    const colours = names.map(
      (name) => ((probe.style.color = `var(--${name})`), getComputedStyle(probe).color),
    );
    probe.remove();
    return colours;
  }, names);

for (const colorScheme of ['light', 'dark'] as const) {
  test(`normal operation is grey, except for curves and setpoints, ${colorScheme}`, async ({
    lab,
  }) => {
    test.skip(isMock, 'the mock starts with alarms');
    // It checks every pixel of ten pages.
    test.slow();
    await clearAlarms();
    await lab.page.emulateMedia({ colorScheme });
    await lab.open(NODE, '');
    const allowed = await coloursOf(lab, ['live', 'setpoint', 'focus']);
    for (const at of await lab.pages()) {
      // Trends also show the alarms of the last minutes.
      if (at === 'Trends') continue;
      await lab.goTo(at);
      await expect(lab.page.locator('main')).not.toContainText(/Loading …|Not received yet/);
      // The overview's plot shows the last minutes too.
      if (at === 'Overview')
        await lab.page
          .getByRole('region', { name: 'Trends' })
          .evaluate((plot) => (plot.style.visibility = 'hidden'));
      expect(await unexpectedColours(lab, allowed), at).toEqual([]);
    }
  });
}

test('reduced motion stops all animation, and forced colours keep every state visible', async ({
  lab,
}) => {
  const alarm = 'gas/gas-1/oxygen/range';
  await inject('raise', alarm);
  try {
    await lab.page.emulateMedia({ reducedMotion: 'reduce', forcedColors: 'active' });
    await lab.open(NODE, 'alarms');
    await expect(lab.page.locator(`tr[data-alarm="${alarm}"]`)).toBeVisible();
    for (const at of await lab.pages()) {
      await lab.goTo(at);
      const runningAnimations = () =>
        document.getAnimations().filter(({ playState }) => playState === 'running').length;
      expect(await lab.page.evaluate(runningAnimations), at).toBe(0);
      // Forced colours would hide anything that is shown only by a background colour.
      const invisibleAreas = await lab.page.evaluate(() =>
        [...document.querySelectorAll('main i')].flatMap((area) => {
          const { backgroundColor, borderStyle, forcedColorAdjust } = getComputedStyle(area);
          const isArea =
            area instanceof HTMLElement &&
            area.offsetWidth > 0 &&
            backgroundColor !== 'rgba(0, 0, 0, 0)';
          return isArea && forcedColorAdjust !== 'none' && borderStyle === 'none'
            ? [area.className]
            : [];
        }),
      );
      expect(invisibleAreas, at).toEqual([]);
    }
  } finally {
    await inject('clear', alarm);
  }
});
