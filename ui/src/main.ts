// Entry point: creates the state, registers the event listeners and mounts the components.

import { mount } from 'svelte';
import { createBrowser } from './browser';
import { loadFonts } from './fonts';
import { AppState } from './state/page.svelte';
import './style.css';
import App from './view/App.svelte';
import { guardDoubleClicks } from './view/parts/double-click';
import { guardFilledDialogs } from './view/parts/filled-dialogs';

// The icon's URL is relative. Resolve it before the address bar shows a screen, which is one level
// deeper.
for (const icon of document.querySelectorAll<HTMLLinkElement>('link[rel=icon]'))
  icon.setAttribute('href', icon.href);

// With an `await` at the top level, the bundler would split off the code that the editors share,
// and it would be fetched only after this file.
async function start() {
  const page = new AppState(createBrowser(window));
  await Promise.all([page.access.init(), loadFonts()]);
  // A login through the provider returns to the page at which it began.
  page.address.follow();
  // Timers are throttled in a hidden tab and stop while a laptop sleeps. These events signal that
  // the UI must catch up.
  document.addEventListener(
    'visibilitychange',
    () => document.visibilityState === 'visible' && page.wake(),
  );
  for (const event of ['online', 'pageshow']) window.addEventListener(event, page.wake);
  window.addEventListener('popstate', page.address.follow);
  for (const event of ['pointerdown', 'keydown', 'wheel'])
    window.addEventListener(event, page.access.touch, { capture: true, passive: true });
  guardFilledDialogs(document);
  guardDoubleClicks(document);
  page.start();

  const target = document.getElementById('app');
  if (!target) throw new Error('index.html must have an element with the id "app"');
  // Remove the placeholder, which lists other nodes to try.
  target.replaceChildren();
  mount(App, { target, props: { page } });
}

void start();
