// Starts the page: the state, what wakes it, and the components.

import { mount } from 'svelte';
import { browserOf } from './browser';
import { Page } from './state/page.svelte';
import './style.css';
import App from './view/App.svelte';

const page = new Page(browserOf(window));
await page.access.enter();
// Timers of a hidden page are slowed down, and a laptop's sleep stops them: these say that there is something to catch up with.
document.addEventListener('visibilitychange', () => document.visibilityState === 'visible' && page.wake());
for (const event of ['online', 'pageshow']) window.addEventListener(event, page.wake);
window.addEventListener('popstate', page.address.follow);
for (const event of ['pointerdown', 'keydown', 'wheel'])
  window.addEventListener(event, page.access.touch, { capture: true, passive: true });
page.start();

const target = document.getElementById('app');
if (!target) throw new Error('index.html has an element with the id "app"');
// Until here it says where else the lab is to be seen.
target.replaceChildren();
mount(App, { target, props: { page } });
