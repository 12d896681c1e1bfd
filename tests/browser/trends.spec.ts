// Trends: statistics, gaps with their reasons, axes, zoom, exports, and URLs that reproduce the
// view.

import { readFile } from 'node:fs/promises';
import { violations } from './axe';
import { expect, type LabPage, test } from './lab-page';
import { isMock, nodeUrls, inject } from './nodes';

const [NODE = ''] = nodeUrls();
const COLD_HEAD = 'cryo/cryostat-1/cold_head';
const SHIELD = 'cryo/cryostat-1/shield';

const button = (lab: LabPage, name: string) => lab.page.getByRole('button', { name, exact: true });
const statistics = (lab: LabPage) => lab.page.getByRole('table');
const row = (lab: LabPage, name: string) =>
  statistics(lab).getByRole('row').filter({ hasText: name });

/** Returns the maximum of the last hour, from the CSV export. */
async function csvMaximum(lab: LabPage): Promise<number> {
  await button(lab, 'Export').click();
  await lab.page
    .getByLabel('Rows of the CSV file')
    .selectOption({ label: 'One for each sample, with its quality' });
  const lines = (await lab.saved('Save CSV')).trim().split('\n').slice(1);
  await button(lab, 'Close').click();
  expect(lines.length).toBeGreaterThan(1_000);
  return Math.max(...lines.map((line) => Number(line.split(',')[2])));
}

test('the statistics show the highest value of the last hour', async ({ lab }) => {
  await lab.open(NODE, `trends?of=${COLD_HEAD}`);
  await lab.page.getByRole('button', { name: '1 h' }).click();
  await expect(statistics(lab)).toContainText('The last hour');
  const highest = row(lab, 'Cold head').getByRole('cell').first();
  const max = await csvMaximum(lab);
  await expect
    .poll(async () => Number.parseFloat((await highest.textContent()) ?? ''))
    .toBeCloseTo(max, 1);
  await expect(highest).toContainText(/K\s*at \d\d:\d\d:\d\d/);
});

test('the first added tag is the best match, and replaces the suggested ones', async ({ lab }) => {
  await lab.open(NODE, 'trends');
  await expect(row(lab, 'Cold head')).toBeVisible();

  const search = lab.page.getByRole('combobox', { name: 'Add a tag' });
  for (const title of ['shield', 'cold head']) {
    await search.fill(title);
    await search.press('Enter');
  }
  await expect
    .poll(() => new URL(lab.page.url()).searchParams.get('of'))
    .toBe(`${SHIELD},${COLD_HEAD}`);
});

test('a gap shows its reason', async ({ lab }) => {
  await lab.open(NODE, `trends?of=${SHIELD}&window=1+min`);
  const gap = lab.page.getByRole('button', { name: /^Shield, from .* No answer/ }).last();
  await inject('silence', 'cryostat-1');
  try {
    await gap.focus();
    await expect(lab.page.getByTestId('readout')).toContainText('Shield: No answer');
    await expect(lab.page.getByTestId('at')).toHaveText('—');
  } finally {
    await inject('wake', 'cryostat-1');
  }
});

test('by keyboard alone: add a tag, go back in time, and get the same view after a reload', async ({
  lab,
}) => {
  const { keyboard } = lab.page;
  await lab.open(NODE, `trends?of=${COLD_HEAD}`);
  await keyboard.press('/');
  await keyboard.type('water flow');
  await keyboard.press('Enter');
  await expect(row(lab, 'Flow chiller-1')).toBeVisible();
  await lab.page.getByRole('slider', { name: 'End of the plot' }).focus();
  for (let minute = 0; minute < 3; minute++) await keyboard.press('ArrowLeft');
  await expect(lab.page).toHaveURL(
    /trends\?of=cryo\/cryostat-1\/cold_head,cryo\/chiller-1\/flow&at=20/,
  );
  await expect(statistics(lab)).toContainText('The 10 minutes until 20');
  // The URL follows the keys after a delay.
  const until = await lab.page
    .getByRole('slider', { name: 'End of the plot' })
    .getAttribute('aria-valuetext');
  await expect
    .poll(() => new URL(lab.page.url()).searchParams.get('at'))
    .toContain(`T${until?.split(' ')[1]}`);
  // Once the history has loaded, it replaces the live samples.
  for (const name of ['Cold head', 'Flow chiller-1'])
    await expect(row(lab, name)).toContainText(/at \d\d:\d\d:\d\d/);
  await expect(statistics(lab)).not.toContainText('Calculating');
  const read = () => statistics(lab).innerText();
  const before = await read();
  await lab.page.reload();
  await lab.isLive();
  await expect.poll(read).toBe(before);
});

/** A text that was painted on a lane's canvas, with its extent in the canvas. */
interface Painted {
  text: string;
  left: number;
  right: number;
  top: number;
  bottom: number;
}

/**
 * Records the horizontal texts of each canvas since it was last cleared, and counts its redraws.
 * Call it before the page is opened.
 */
const recordCanvases = (lab: LabPage) =>
  lab.page.addInitScript(() => {
    const prototype = CanvasRenderingContext2D.prototype;
    const { clearRect, fillText } = prototype;
    type Recorded = HTMLCanvasElement & { texts?: Painted[]; redraws?: number };
    prototype.clearRect = function (...area) {
      Object.assign(this.canvas, {
        texts: [],
        redraws: ((this.canvas as Recorded).redraws ?? 0) + 1,
      });
      clearRect.apply(this, area);
    };
    prototype.fillText = function (text, x, y, ...rest) {
      const [size, { b, e, f }] = [this.measureText(text), this.getTransform()];
      const [left, right] = [
        e + x - size.actualBoundingBoxLeft,
        e + x + size.actualBoundingBoxRight,
      ];
      const [top, bottom] = [
        f + y - size.actualBoundingBoxAscent,
        f + y + size.actualBoundingBoxDescent,
      ];
      if (text !== '' && b === 0)
        ((this.canvas as Recorded).texts ??= []).push({ text, left, right, top, bottom });
      fillText.call(this, text, x, y, ...rest);
    };
  });
const painted = (lab: LabPage) =>
  lab.page
    .locator('main canvas')
    .evaluateAll((all) =>
      all.map((canvas) => (canvas as unknown as { texts?: Painted[] }).texts ?? []),
    );
const paintedTexts = async (lab: LabPage) => (await painted(lab)).flat().map(({ text }) => text);
const lanes = (lab: LabPage) =>
  lab.page.getByRole('region', { name: 'Curves' }).getByRole('img', { name: /axis: / });
const plotArea = (lab: LabPage) => lab.page.getByRole('slider', { name: 'Cursor' });

/** Returns the zoomed span in the URL, in seconds after `START`. */
function zoomOf(lab: LabPage): number[] {
  const { searchParams } = new URL(lab.page.url());
  return ['from', 'to'].flatMap((name) =>
    searchParams.has(name) ? (Date.parse(searchParams.get(name)!) - START) / 1_000 : [],
  );
}
const near = (...seconds: number[]) => seconds.map((each) => expect.closeTo(each, -1.3));

/** Returns a point in the first lane, at a position from 0 (left) to 1. */
async function pointAt(lab: LabPage, position: number): Promise<{ x: number; y: number }> {
  const { x, y, width } = (await plotArea(lab).boundingBox())!;
  return { x: x + position * width, y: y + 90 };
}

async function drag(lab: LabPage, from: number, to: number): Promise<void> {
  const [start, end] = [await pointAt(lab, from), await pointAt(lab, to)];
  await lab.page.mouse.move(start.x, start.y);
  await lab.page.mouse.down();
  await lab.page.mouse.move(end.x, end.y, { steps: 2 });
  await lab.page.mouse.up();
}

/** An imported hour of two tags that are not configured. */
const START = Math.floor(Date.now() / 3_600_000 - 5) * 3_600_000;
const [PRESSURE, POWER] = ['vacuum/archive/pressure', 'vacuum/archive/power'];
const HOUR = `window=1+h&at=${new Date(START + 3_600_000).toISOString()}`;

test.describe('with an imported hour', () => {
  test.skip(isMock, 'the mock cannot import');

  test.beforeAll(async () => {
    // The pressure falls by 18 decades. The power is 0 and then negative in the second third.
    const rows = Array.from({ length: 3_600 }, (_, s) => {
      const pressure = Math.min(1e4, Math.max(1e-14, 10 ** (5 - s / 180)));
      return `${START + s * 1_000},${pressure},${s < 1_200 || s >= 2_400 ? 20 + (s % 7) : s < 1_800 ? 0 : -3}`;
    });
    const body = [`time,${PRESSURE} [mbar],${POWER} [W]`, ...rows].join('\n');
    const response = await fetch(`${NODE}/api/v1/history?actor=test&undeclared=true`, {
      method: 'POST',
      body,
    });
    expect(response.status, await response.text()).toBe(200);
  });

  test('a log axis reaches from 1e-14 to 1e4, and marks values at or below 0 as a gap', async ({
    lab,
  }) => {
    await recordCanvases(lab);
    await lab.open(NODE, `trends?of=${PRESSURE}:log,${POWER}:log&${HOUR}`);
    await expect(lanes(lab).first()).toHaveAccessibleName(
      /Left axis: logarithmic, 1e−14 to 10000 mbar/,
    );
    await expect(lanes(lab).last()).toHaveAccessibleName(/Left axis: logarithmic, 20 to 26 W/);
    await expect
      .poll(() => paintedTexts(lab))
      .toEqual(
        expect.arrayContaining([
          expect.stringMatching(/^1e−1\d$/),
          '1e0',
          '≤ 0 on a log axis, 20 min',
        ]),
      );
    await plotArea(lab).click({
      position: { x: (await plotArea(lab).boundingBox())!.width * 0.6, y: 90 },
    });
    await expect(lab.page.getByTestId('readout')).toContainText('Power: ≤ 0 on a log axis');
    await expect(lab.page.getByTestId('at').last()).toHaveText('−3.000');
    // The curve falls evenly, so it passes through the middle of the lane at half the time.
    const curveHeight = await lanes(lab)
      .first()
      .locator('canvas')
      .evaluate(
        (canvas: HTMLCanvasElement, x) => {
          const { data } = canvas
            .getContext('2d')!
            .getImageData(x - canvas.getBoundingClientRect().left, 0, 1, canvas.height);
          return (
            Array.from(
              { length: canvas.height },
              (_, y) => data[4 * y + 2]! - data[4 * y]! > 50,
            ).indexOf(true) / canvas.height
          );
        },
        (await pointAt(lab, 0.5)).x,
      );
    expect(curveHeight).toBeCloseTo(0.5, 1);
  });

  test('a trace moves to the right axis of another lane, with a fixed range that survives a reload', async ({
    lab,
  }) => {
    const { page } = lab;
    await lab.open(NODE, `trends?of=${POWER},${PRESSURE}&${HOUR}`);
    await expect(lanes(lab).last()).toHaveAccessibleName(/mbar/);
    await page.getByRole('button', { name: /^Axis of Pressure/ }).click();
    await page.getByLabel('Lane').selectOption({ label: '1: Power' });
    await page.getByLabel('Scale').selectOption({ label: 'Logarithmic' });
    await page.getByLabel('Minimum').fill('0');
    await button(lab, 'Apply').click();
    await expect(page.getByRole('dialog').getByRole('alert')).toHaveText(
      'A logarithmic axis needs ends above 0.',
    );
    expect(await violations(lab)).toEqual([]);
    await page.getByLabel('Minimum').fill('0.001');
    await page.getByLabel('Maximum').fill('300');
    await page.keyboard.press('Enter');
    await expect
      .poll(() => page.url())
      .toContain(`of=${POWER}:lane1,${PRESSURE}:lane1:right:log:0.001..300&`);
    await page.reload();
    await expect(lanes(lab)).toHaveAccessibleName(
      /Left axis: −10 to 30 W.*Right axis: logarithmic, 0.001 to 300 mbar/,
    );
  });

  test('drag, wheel, pan, keys and typed times change the URL, and a zoom fetches finer data', async ({
    lab,
  }) => {
    const { page } = lab;
    await lab.open(NODE, `trends?of=${POWER}&${HOUR}`);
    await expect(lanes(lab)).toHaveAccessibleName(/ W/);
    await drag(lab, 0.25, 0.125);
    await expect.poll(() => zoomOf(lab)).toEqual(near(450, 900));
    // The hour has means of ten seconds. Only the data of the zoomed span can show a step between
    // two seconds.
    const sampleAt = async (second: number) => {
      const [from = 0, to = 0] = zoomOf(lab);
      const { x, y } = await pointAt(lab, (second + 0.5 - from) / (to - from));
      await page.mouse.move(x, y);
      return page.getByTestId('at').textContent();
    };
    await expect
      .poll(async () => [await sampleAt(699), await sampleAt(700)])
      .toEqual(['26.00', '20.00']);

    await page.keyboard.down('Shift');
    await drag(lab, 0.75, 0.25);
    await page.keyboard.up('Shift');
    await expect.poll(() => zoomOf(lab)).toEqual(near(675, 1_125));
    await page.mouse.wheel(0, -300);
    await expect.poll(() => zoomOf(lab)).toEqual(near(731, 956));
    await page.keyboard.press('PageDown');
    await expect.poll(() => zoomOf(lab)).toEqual(near(844, 1_069));

    await button(lab, 'Custom range').click();
    const typed = (second: number) => new Date(START + second * 1_000).toISOString().slice(0, 19);
    await page.getByLabel('From', { exact: true }).fill(typed(2_001));
    await expect(page.getByRole('dialog').getByRole('alert')).toHaveText(
      'The start must be before the end.',
    );
    await page.getByLabel('To', { exact: true }).fill(typed(2_101));
    await button(lab, 'Apply').click();
    await expect.poll(() => zoomOf(lab)).toEqual([2_001, 2_101]);
    await page.reload();
    await expect(lanes(lab)).toHaveAccessibleName(/from −3.000 to −3.000/);
    await plotArea(lab).dblclick();
    await expect.poll(() => zoomOf(lab)).toEqual([]);
    await expect(statistics(lab)).toContainText('The hour until');
  });

  test.describe('on a phone', () => {
    test.use({ hasTouch: true, viewport: { width: 390, height: 844 } });

    test('a pinch zooms', async ({ lab, context }) => {
      await lab.open(NODE, `trends?of=${POWER}&${HOUR}`);
      await expect(lanes(lab)).toHaveAccessibleName(/ W/);
      const session = await context.newCDPSession(lab.page);
      for (const [type, positions] of [
        ['touchStart', [0.4, 0.6]],
        ['touchMove', [0.1, 0.9]],
        ['touchEnd', []],
      ] as const)
        await session.send('Input.dispatchTouchEvent', {
          type,
          touchPoints: await Promise.all(positions.map((at) => pointAt(lab, at))),
        });
      await expect.poll(() => zoomOf(lab)).toEqual(near(1_350, 2_250));
    });
  });

  test('no text overprints another in a shared lane', async ({ lab }) => {
    await recordCanvases(lab);
    await lab.open(
      NODE,
      `trends?of=${[POWER, PRESSURE, SHIELD, COLD_HEAD].map((tag) => `${tag}:lane1:log`).join()}&${HOUR}`,
    );
    await expect
      .poll(async () =>
        (await paintedTexts(lab)).filter((text) => /^(Power|Shield|Cold head): /.test(text)),
      )
      .toHaveLength(3);
    const [texts = []] = await painted(lab);
    const overlap = (a: Painted, b: Painted) =>
      a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
    expect(
      texts.filter((text, i) => texts.slice(0, i).some((other) => overlap(text, other))),
    ).toEqual([]);
  });

  test('the plot is exported as PNG, and as CSV with a column per tag', async ({ lab }) => {
    const { page } = lab;
    await lab.open(NODE, `trends?of=${PRESSURE}:log,${POWER}&${HOUR}`);
    await expect(lanes(lab).last()).toHaveAccessibleName(/ W/);
    await button(lab, 'Export').click();
    await page
      .getByLabel('Rows of the CSV file')
      .selectOption({ label: 'Every 10 min, with a column per tag' });
    const [header, first, ...more] = (await lab.saved('Save CSV')).trim().split('\n');
    expect([header, first]).toEqual([
      `time,${PRESSURE} [mbar],${POWER} [W]`,
      `${new Date(START).toISOString()},10000,20`,
    ]);
    expect(more.map((line) => line.split(',')[2])).toEqual(['25', '0', '-3', '26', '24']);

    const [file] = await Promise.all([
      page.waitForEvent('download'),
      button(lab, 'Save PNG').click(),
    ]);
    expect(file.suggestedFilename()).toMatch(
      /^archive\.pressure_archive\.power_20[\d-]+_\d\d0000_to_[\d_-]+_UTC\.png$/,
    );
    const png = await readFile(await file.path());
    const lanesHeight = await page
      .locator('main canvas')
      .evaluateAll((all) => all.reduce((sum, each) => sum + each.clientHeight, 0));
    expect(png.toString('latin1', 1, 4)).toBe('PNG');
    expect(png.readUInt32BE(20), 'the heading and the legend add to the height').toBeGreaterThan(
      lanesHeight + 60,
    );
  });
});

test('a click in the plot writes a note, which appears as a mark and links to the plot', async ({
  lab,
}) => {
  test.skip(isMock, 'the mock has no logbook');
  const { page } = lab;
  await page.addInitScript(() => localStorage.setItem('labkeeper.actor', 'ann'));
  await lab.open(NODE, `trends?of=${COLD_HEAD}:log`);
  await expect(lanes(lab)).toHaveAccessibleName(/ K/);
  await plotArea(lab).click({ position: { x: 300, y: 90 } });
  const add = page.getByRole('button', { name: /^Add note at / });
  const clock = /\d\d:\d\d:\d\d/.exec(await add.innerText())?.[0];
  await add.click();
  await page.getByRole('dialog').locator('textarea').fill('refilled <b>LN2</b>');
  await page.getByRole('dialog').getByRole('button', { name: /^Save/ }).click();
  await expect(
    page
      .getByRole('list', { name: 'Events' })
      .getByRole('button', { name: `${clock} ann: refilled <b>LN2</b>` }),
  ).toBeVisible();
  await lab.open(NODE, 'logbook');
  await page.getByRole('link', { name: 'Open the trend' }).click();
  await expect(page).toHaveURL(/trends\?of=cryo\/cryostat-1\/cold_head:log&from=.*&to=/);

  // Without a click, a note on a zoomed plot gets a time within the plot.
  await add.click();
  await page.getByRole('dialog').locator('textarea').fill('steady');
  await page.getByRole('dialog').getByRole('button', { name: /^Save/ }).click();
  await expect(
    page.getByRole('list', { name: 'Events' }).getByRole('button', { name: 'ann: steady' }),
  ).toBeVisible();
});

test.describe('in the zone of the browser', () => {
  test.use({ timezoneId: 'Europe/Berlin' });

  test('the time axis shows the hour that occurs twice', async ({ lab }) => {
    await recordCanvases(lab);
    await lab.page.addInitScript(() => localStorage.setItem('labkeeper.zone', 'own'));
    await lab.open(
      NODE,
      `trends?of=${COLD_HEAD}&from=2025-10-25T22:10:00Z&to=2025-10-26T03:50:00Z`,
    );
    await expect
      .poll(() => paintedTexts(lab))
      .toEqual(expect.arrayContaining(['01:00 CEST', '02:00 CEST', '02:00 CET', '03:00 CET']));
  });
});
