// Screens: building and using one, concurrent edits, a lost leader, and text that must stay text.

import type { Locator, Page } from '@playwright/test';
import { violations } from './axe';
import { expect, LabPage, test } from './lab-page';
import {
  cluster,
  getJson,
  inject,
  leaderAndFollower,
  nodeUrls,
  post,
  restore,
  withSite,
  WRITABLE_TAG,
} from './nodes';

const [NODE = '', OTHER_NODE = ''] = nodeUrls();
const COLD_HEAD = 'cryo/cryostat-1/cold_head';

interface Stored {
  screen: {
    title: string;
    cards: {
      type: string;
      width: number;
      tag?: string;
      traces?: { tag: string; log?: boolean }[];
    }[];
  };
  revision: string;
}

/** The largest version makes a node catch up before it answers. */
const stored = (name: string) =>
  getJson<Stored>(`/api/v1/screens/get?name=${name}&min_version=${Number.MAX_SAFE_INTEGER}`);
const saveScreen = (name: string, screen: object) =>
  post('screens/save', { name, screen, id: crypto.randomUUID() });

const button = (within: Page | Locator, name: string | RegExp) =>
  within.getByRole('button', { name, exact: true });
const card = (page: Page, name: string) => page.getByRole('article', { name, exact: true });
const titleField = (page: Page) => page.getByLabel('Title of the screen');
const screenTitle = (page: Page, name: string) =>
  page.getByRole('heading', { level: 2, name, exact: true });
const expectCards = (page: Page, titles: string[]) =>
  expect
    .poll(() =>
      page.locator('main article').evaluateAll((cards) => cards.map(({ ariaLabel }) => ariaLabel)),
    )
    .toEqual(titles);

/**
 * Adds a card as a user does: one click, a search and Enter. The search box must have the focus by
 * itself.
 */
async function addCard(page: Page, type: string, search: string): Promise<void> {
  await button(page.getByRole('group', { name: 'Add a card' }), type).click();
  await pickTag(page, search);
}

async function pickTag(page: Page, search: string): Promise<void> {
  await expect(
    page.getByRole('listbox', { name: 'Matching tags' }).getByRole('option', { selected: true }),
  ).toBeVisible();
  await page.keyboard.type(search);
  await page.keyboard.press('Enter');
}

test('a screen with two plots and a valve is built, arranged, saved and operated', async ({
  lab,
}) => {
  test.slow();
  const { page } = lab;
  await lab.open(NODE, 'screens');
  await button(page, 'New screen').click();
  await expect(titleField(page)).toBeFocused();
  await page.keyboard.type('Pump-down');
  await addCard(page, 'Trend', 'ion gauge');
  await page.getByLabel('Log scale', { exact: true }).check();
  await addCard(page, 'Trend', 'cold head');
  await addCard(page, 'Setpoint or valve', 'valve');
  const [gauge, head, valve] = ['Ion gauge', 'Cold head', 'Gate valve open'];
  await expectCards(page, [gauge, head, valve]);
  // The valve shows its state, but has no controls.
  const slots = page.getByTestId('slot');
  await expect(slots.last().getByTestId('value')).toHaveText(/^(on|off)$/);
  await expect(slots.last().locator('article button')).toHaveCount(0);
  expect(await violations(lab), 'the editor').toEqual([]);

  await button(slots.last(), 'Move earlier').click();
  await expectCards(page, [gauge, valve, head]);
  await button(page, 'Undo').click();
  await expectCards(page, [gauge, head, valve]);
  await slots.first().hover();
  const target = await slots.nth(1).boundingBox();
  const swaps = await slots.first().evaluateHandle((slot) => {
    const counter = { count: 0 };
    new MutationObserver(() => counter.count++).observe(slot.parentElement!, { childList: true });
    return counter;
  });
  await page.mouse.down();
  await page.mouse.move((target?.x ?? 0) + (target?.width ?? 0) - 20, (target?.y ?? 0) + 60, {
    steps: 10,
  });
  await expectCards(page, [head, gauge, valve]);
  // The cards keep their order under a resting pointer. Sortable checks the pointer every 50 ms.
  await page.waitForTimeout(300);
  expect(await swaps.evaluate(({ count }) => count)).toBe(1);
  await page.mouse.up();
  await button(page, `Edit the card ${valve}`).click();
  await button(page.getByRole('group', { name: 'Width' }), '½').click();

  await page.reload();
  await expect(titleField(page)).toHaveValue('Pump-down');
  await expectCards(page, [head, gauge, valve]);
  // An incomplete card is pointed out before anything is sent.
  await button(page.getByRole('group', { name: 'Add a card' }), 'Value').click();
  await button(page, 'Save').click();
  await expect(page.getByRole('main').getByRole('alert')).toContainText('This card needs a tag');
  await button(slots.last(), 'Remove').click();
  await button(page, 'Save').click();
  await expect(page).toHaveURL(`${NODE}/screens/pump-down`);
  expect((await stored('pump-down')).screen.cards).toMatchObject([
    { type: 'trend', traces: [{ tag: COLD_HEAD }] },
    { type: 'trend', traces: [{ tag: 'vacuum/stand-1/gauge_high', log: true }] },
    { type: 'setpoint', tag: 'vacuum/stand-1/gate_valve_open', width: 2 },
  ]);

  await lab.open(OTHER_NODE, 'screens/pump-down');
  await expect(page).toHaveURL(`${OTHER_NODE}/screens/pump-down`);
  await expect(
    page.getByRole('list', { name: 'Screens' }).getByRole('link', { name: 'Pump-down' }),
  ).toHaveAttribute('aria-current', 'page');
  await expect(page.getByTestId('trend-card').locator('canvas')).toHaveCount(2);
  const state = card(page, valve).getByTestId('value');
  await expect(state).toHaveText(/^(on|off)$/);
  const wanted = (await state.textContent()) === 'on' ? 'Turn off' : 'Turn on';
  await button(card(page, valve), wanted).click();
  await card(page, valve).getByTestId('confirm').click();
  await expect(state).toHaveText(wanted.replace('Turn ', ''));
  await card(page, valve).getByRole('link', { name: valve }).click();
  await expect(lab.panel).toContainText('vacuum/stand-1/gate_valve_open');
  // Links from a screen lead back to the first level.
  await page.getByRole('navigation').getByRole('link', { name: 'Devices' }).click();
  await expect(page).toHaveURL(`${OTHER_NODE}/devices`);
  await page.goBack();
  await expect(screenTitle(page, 'Pump-down')).toBeVisible();
});

test('unticking Log makes a trace linear although its tag has a logarithmic display', async ({
  lab,
}) => {
  const { page } = lab;
  await withSite(
    ({ devices }) =>
      void (devices['stand-1']!.tags['gauge_high']!.display = {
        title: 'Ion gauge',
        log: true,
        min: 1e-9,
        max: 1,
      }),
    async () => {
      await lab.open(NODE, 'screens?tab=new');
      await titleField(page).fill('Linear');
      await addCard(page, 'Trend', 'ion gauge');
      await expect(page.getByLabel('Log scale')).toBeChecked();
      await page.getByLabel('Log scale').uncheck();
      await button(page, 'Save').click();
      await expect(screenTitle(page, 'Linear')).toBeVisible();
      expect((await stored('linear')).screen.cards[0]?.traces).toEqual([
        { tag: 'vacuum/stand-1/gauge_high', lane: 1 },
      ]);
    },
  );
});

test('a screen from a device becomes the start page, also on a kiosk, in a replay and on a phone', async ({
  lab,
}) => {
  test.slow();
  const { page } = lab;
  await lab.open(NODE, 'screens?tab=new');
  await page.getByLabel('Start from a device').selectOption('chiller-1');
  await titleField(page).fill('Chiller');
  await page.getByLabel('Use as the start page').check();
  await button(page, 'Save').click();
  await expect(screenTitle(page, 'Chiller')).toBeVisible();

  await lab.open(NODE, `tags?of=${COLD_HEAD}`);
  await button(lab.panel, 'Add to screen').click();
  const dialog = page.getByRole('dialog', { name: 'Add to screen' });
  await dialog.getByRole('combobox').selectOption('Chiller');
  await button(dialog, 'Add').click();
  await expect(dialog).toContainText('Added to “Chiller”');

  await lab.open(NODE, '');
  await expect(page.getByRole('region', { name: 'Site status' })).toBeVisible();
  await expect(card(page, 'Cold head')).toContainText(/\d\s*K/);
  await expect(card(page, 'Readings').getByRole('listitem')).toHaveCount(4);
  await expect(button(page, /^Set/)).toBeVisible();
  // The alarms card lists only the chiller's alarms, and the value card marks its own.
  await inject('raise', `${COLD_HEAD}/too_warm`);
  await expect(card(page, 'Cold head').getByRole('img', { name: /critical/i })).toBeVisible();
  await expect(card(page, 'Alarms')).toContainText('No active alarms');
  await inject('clear', `${COLD_HEAD}/too_warm`);
  for (const colorScheme of ['light', 'dark'] as const) {
    await page.emulateMedia({ colorScheme });
    expect(await violations(lab), colorScheme).toEqual([]);
  }

  for (const query of [
    'kiosk=1',
    `past=${new Date(Date.now() - 1_200_000).toISOString().slice(0, 19)}Z`,
  ]) {
    await lab.open(NODE, `screens/chiller?${query}`);
    await expect(card(page, 'Cold head').getByTestId('value'), query).toHaveText(/\d/);
    await expect(button(page.getByRole('main'), /^(Set|Edit)\b/), query).toHaveCount(0);
  }

  await page.setViewportSize({ width: 390, height: 720 });
  await lab.open(NODE, '');
  await expect(card(page, 'Cold head')).toBeVisible();
  const columns = await page
    .getByRole('article')
    .evaluateAll((cards) => cards.map((each) => each.getBoundingClientRect().left));
  expect(new Set(columns).size).toBe(1);
  expect(await page.getByRole('main').evaluate((main) => main.scrollWidth - main.clientWidth)).toBe(
    0,
  );
});

test('hostile text stays text, and an unknown tag is a fault of its card', async ({ lab }) => {
  const { page } = lab;
  const hostile = '<img src=x onerror="document.title=1"><script>alert(1)</script>';
  const cards = [
    { type: 'heading', text: hostile },
    { type: 'text', title: hostile, text: hostile },
    { type: 'value', title: 'Renamed', tag: 'cryo/chiller-1/gone' },
    { type: 'table', title: 'Partly', tags: ['cryo/*/shield', 'cryo/gone-*/*'] },
  ];
  await saveScreen('hostile', { title: hostile, cards });
  await lab.open(NODE, 'screens/hostile');
  await expect(page.getByRole('main').getByText(hostile, { exact: true })).toHaveCount(4);
  await expect(page.getByRole('navigation').getByRole('link', { name: hostile })).toBeVisible();
  await expect(page.locator('#app :is(img, script)')).toHaveCount(0);
  await expect(card(page, 'Renamed').getByTestId('card-fault')).toHaveText(
    'Unknown tag: cryo/chiller-1/gone',
  );
  await expect(card(page, 'Partly').getByTestId('card-fault')).toHaveText(
    'Unknown tag: cryo/gone-*/*',
  );
  await expect(card(page, 'Partly').getByTestId('value')).toHaveText(/\d/);
});

test.describe('a save that fails', () => {
  test.use({ isRefused: true, expectsNodeFailures: true });

  test('keeps the draft when another browser has saved first, or a limit is exceeded', async ({
    lab,
    browser,
  }) => {
    test.slow();
    const { page } = lab;
    await saveScreen('shared', {
      title: 'Shared',
      cards: [{ type: 'setpoint', tag: WRITABLE_TAG }],
    });
    const other = new LabPage(await (await browser.newContext()).newPage());
    await Promise.all([
      lab.open(NODE, 'screens/shared?tab=edit'),
      other.open(OTHER_NODE, 'screens/shared?tab=edit'),
    ]);
    await titleField(page).fill('Mine');
    await titleField(other.page).fill('Theirs');
    await button(other.page, 'Save').click();
    await expect(screenTitle(other.page, 'Theirs')).toBeVisible();

    await button(page, 'Save').click();
    await expect(page.getByTestId('save-error')).toContainText('Not saved.');
    await expect(page.getByTestId('conflict')).toContainText('saved revision 2');
    expect((await stored('shared')).screen.title).toBe('Theirs');
    await button(page, 'Replace it with mine').click();
    // The other browser follows without a reload.
    await expect(screenTitle(other.page, 'Mine')).toBeVisible();

    await button(page, 'Edit').click();
    await button(page.getByRole('group', { name: 'Add a card' }), 'Text').click();
    await page.getByRole('textbox', { name: 'Text', exact: true }).fill('x'.repeat(70_000));
    await button(page, 'Save').click();
    await expect(page.getByTestId('save-error')).toContainText(/^\s*LAB\d+/);
    await expect(page.getByTestId('slot')).toHaveCount(2);

    await button(page, 'Revisions').click();
    await button(page, 'Open revision 2').click();
    await expect(titleField(page)).toHaveValue('Theirs');
    await button(page, 'Save').click();
    await expect(screenTitle(other.page, 'Theirs')).toBeVisible();

    await button(page, 'Edit').click();
    await button(page, 'Delete screen').click();
    await button(page, 'Delete the screen').click();
    await expect(other.page.getByRole('main')).toContainText('There is no screen named “shared”');
    await button(page, 'Undo').click();
    await expect(screenTitle(other.page, 'Theirs')).toBeVisible();
    await other.page.context().close();
  });

  test('is retried under the same id when the leader dies before its response arrives', async ({
    lab,
  }) => {
    test.slow();
    const { page } = lab;
    await saveScreen('failover', { title: 'Failover', cards: [{ type: 'value', tag: COLD_HEAD }] });
    await lab.open((await leaderAndFollower()).follower, 'screens/failover?tab=edit');
    await addCard(page, 'Value', 'shield');
    const ids: string[] = [];
    await page.route('**/api/v1/screens/save', async (route) => {
      if (ids.push((route.request().postDataJSON() as { id: string }).id) > 1)
        return route.fallback();
      // The save is committed, and its response is lost with the leader.
      expect((await route.fetch()).ok()).toBe(true);
      await inject('fail', (await cluster()).leader);
      return route.abort();
    });
    try {
      await button(page, 'Save').click();
      await expect(screenTitle(page, 'Failover')).toBeVisible();
      await expect(card(page, 'Shield').getByTestId('value')).toHaveText(/\d/);
      expect(ids.length).toBeGreaterThan(1);
      expect(new Set(ids).size).toBe(1);
      expect(await stored('failover')).toMatchObject({
        revision: '2',
        screen: { cards: [{}, {}] },
      });
    } finally {
      await restore();
    }
  });
});

const VALVE_TAG = 'vacuum/stand-1/gate_valve_open';

/** Opens the editor of a new screen with an empty drawing. */
async function newDrawing(lab: LabPage, title: string): Promise<void> {
  await lab.open(NODE, 'screens?tab=new');
  await titleField(lab.page).fill(title);
  await button(lab.page.getByRole('group', { name: 'Add a card' }), 'Drawing').click();
}

test('a valve is drawn with its pipe, and operated from the drawing', async ({ lab }) => {
  // It uses the editor, the accessibility check and a command.
  test.slow();
  const { page } = lab;
  await newDrawing(lab, 'Beamline');
  const palette = page.getByRole('group', { name: 'Add a symbol' });
  await button(palette, 'Valve').click();
  await pickTag(page, 'gate valve');
  const valve = button(page, /^Gate valve open: (open|closed)$/);
  await expect(valve).toBeVisible();

  const sheet = page.getByTestId('drawing');
  await sheet.scrollIntoViewIfNeeded();
  const { x, y, width, height } = (await sheet.boundingBox()) ?? {
    x: NaN,
    y: NaN,
    width: NaN,
    height: NaN,
  };
  const at = (across: number, down: number) =>
    [x + (across * width) / 100, y + (down * height) / 100] as const;
  await page.mouse.move(...at(50, 40));
  await page.mouse.down();
  await page.mouse.move(...at(30.6, 19.5), { steps: 3 });
  await page.mouse.up();
  await page.keyboard.press('ArrowRight');
  await page.keyboard.press('r');
  await button(palette, 'Pipe').click();
  for (const position of [at(32, 6), at(33, 50), at(80, 52), at(80, 52)])
    await page.mouse.click(...position);
  expect(await violations(lab), 'the editor').toEqual([]);
  await button(page, 'Save').click();
  await expect(page).toHaveURL(`${NODE}/screens/beamline`);
  const points = [{ x: 32, y: 6 }, { x: 32, y: 50 }, { x: 80, y: 50 }]; // prettier-ignore
  // prettier-ignore
  const items = [{ symbol: 'pipe', points }, { symbol: 'valve', tag: VALVE_TAG, x: 32, y: 20, rotation: 90 }];
  expect((await stored('beamline')).screen.cards).toMatchObject([{ type: 'drawing', items }]);

  const wasOpen = (await valve.getAttribute('aria-label'))?.endsWith(': open');
  await valve.click();
  await button(lab.panel, wasOpen ? 'Turn off' : 'Turn on').click();
  await lab.panel.getByTestId('confirm').click();
  await expect(valve).toHaveAccessibleName(`Gate valve open: ${wasOpen ? 'closed' : 'open'}`);
  await expect(page.locator('[data-symbol=valve]')).toHaveAttribute(
    'data-state',
    wasOpen ? 'off' : 'on',
  );
});

test('a drawing’s symbol without a reliable value is hatched and says why', async ({ lab }) => {
  // It runs two accessibility checks while a device times out.
  test.slow();
  const { page } = lab;
  const items = [
    { symbol: 'pump', tag: COLD_HEAD, x: 20, y: 40 },
    { symbol: 'lamp', tag: 'cryo/gone/lamp', x: 50, y: 40 },
    { symbol: 'valve', tag: VALVE_TAG, x: 80, y: 40 },
  ];
  await saveScreen('hatched', { cards: [{ type: 'drawing', width: 2, items }] });
  await lab.open(NODE, 'screens/hatched');
  await expect(page.locator('[data-symbol=pump]')).toHaveAttribute('data-state', 'on');
  await inject('silence', 'cryostat-1');
  try {
    await expect(page.locator('[data-symbol=pump]')).toContainText(/No answer|No connection/);
    await expect(page.locator('[data-symbol=lamp]')).toContainText('Unknown tag');
    await expect(page.locator('[data-symbol=valve]')).toContainText(/(open|closed)\s*$/);
    const hatched = page.locator('[data-symbol]:has(pattern)');
    await expect
      .poll(() =>
        hatched.evaluateAll((symbols) => symbols.map((each) => each.getAttribute('data-symbol'))),
      )
      .toEqual(['pump', 'lamp']);
    for (const colorScheme of ['light', 'dark'] as const) {
      await page.emulateMedia({ colorScheme });
      expect(await violations(lab), colorScheme).toEqual([]);
    }
  } finally {
    await inject('wake', 'cryostat-1');
  }
});

test('a drawing’s image is shown, its script does not run, and a bad file is refused', async ({
  lab,
}) => {
  const { page } = lab;
  await newDrawing(lab, 'Background');
  const upload = (name: string, text: string) =>
    page
      .locator('input[type=file]')
      .setInputFiles({ name, mimeType: 'image/svg+xml', buffer: Buffer.from(text) });
  await upload('large.svg', ' '.repeat(512 * 1024 + 1));
  await expect(page.getByRole('main').getByRole('alert')).toContainText(
    'large.svg has 513 KiB, and the limit is 512 KiB',
  );
  await upload('page.svg', '<html><script>alert(1)</script></html>');
  await expect(page.getByRole('main').getByRole('alert')).toContainText(
    'page.svg is not an SVG, PNG or JPEG image',
  );

  // The script would turn the blue rectangle red. The fixture also fails the test if the page's
  // policy has to block the script.
  const script = "document.querySelector('rect').style.fill = 'red'";
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" width="200" height="50" onload="${script}"><style>rect { fill: blue }</style>
    <rect width="200" height="50"/><script>${script}</script></svg>`;
  await upload('stand.svg', svg);
  await expect(page.getByTestId('drawing').locator('img')).toBeVisible();
  await button(page, 'Save').click();
  await expect(page).toHaveURL(`${NODE}/screens/background`);

  await lab.open(OTHER_NODE, 'screens/background');
  const image = page.getByTestId('drawing').locator('img');
  await expect(image).toHaveAttribute(
    'src',
    `data:image/svg+xml;base64,${Buffer.from(svg).toString('base64')}`,
  );
  const pixel = await image.evaluate(async (element: HTMLImageElement) => {
    await element.decode();
    const canvas = new OffscreenCanvas(200, 50).getContext('2d');
    canvas?.drawImage(element, 0, 0);
    return [...(canvas?.getImageData(100, 25, 1, 1).data ?? [])];
  });
  expect(pixel).toEqual([0, 0, 255, 255]);
  await expect
    .poll(() => image.evaluate((element) => Math.round(element.clientWidth / element.clientHeight)))
    .toBe(4);

  await lab.open(
    OTHER_NODE,
    `screens/background?past=${new Date(Date.now() - 60_000).toISOString()}`,
  );
  await expect(page.getByTestId('notice-past')).toBeVisible();
  await expect(image).toBeVisible();
});

test('a closed valve on an image is white in both themes, and a symbol operates another tag', async ({
  lab,
}) => {
  const { page } = lab;
  const imageData = Buffer.from(
    '<svg xmlns="http://www.w3.org/2000/svg" width="200" height="80"/>',
  ).toString('base64');
  const items = [
    { symbol: 'valve', tag: COLD_HEAD, operate: VALVE_TAG, onAbove: 1e6, x: 50, y: 40 },
  ];
  await saveScreen('paper', {
    cards: [{ type: 'drawing', width: 2, image: 'paper.svg', imageData, items }],
  });
  await lab.open(NODE, 'screens/paper');
  await expect(page.getByTestId('drawing').locator('img')).toBeVisible();
  const valve = page.locator('[data-symbol=valve][data-state=off]');
  for (const colorScheme of ['light', 'dark'] as const) {
    await page.emulateMedia({ colorScheme });
    await expect(valve.locator('.body')).toHaveCSS('fill', 'rgb(255, 255, 255)');
  }
  await valve.getByRole('button').click();
  await expect(lab.panel.getByRole('button', { name: /^(On|Turn on)$/ })).toBeVisible();
});
