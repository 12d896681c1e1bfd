// Adapter for the browser's APIs. This is the only module that uses real clocks, storage and
// sockets.

import { type PendingLogin, REDIRECT_PAGE } from './access/oidc';
import type { Socket, SocketEnv } from './live/sockets';
import { baseOf, routeOf } from './view/route';

const PEERS_KEY = 'peers';

/**
 * Debounce time for the address bar, in ms. A key that is held down repeats thirty times a second.
 */
const ADDRESS_MS = 100;

/**
 * A message between tabs. `has` announces the sender's token, or requests the others' if it is
 * empty. `left` is a token that was logged out.
 */
export interface TabMessage {
  has?: string;
  left?: string;
}

/** The state of this tab, and its channel to the other tabs of the same origin. */
export interface Tab {
  /** Returns the token from before a reload, or an empty string. */
  token(): string;
  saveToken(token: string): void;
  broadcast(message: TabMessage): void;
  listen(listener: (message: TabMessage) => void): void;
  /** Returns the login ticket that the tab was opened with, and removes it from the URL. */
  takeTicket(): string | undefined;
  /** Keeps a login while the tab shows the provider's pages. */
  keepLogin(pending: PendingLogin): void;
  /**
   * If the provider has sent the tab back, returns its reply and the kept login, and restores the
   * URL at which the login began.
   */
  takeLogin(): { query: URLSearchParams; pending: PendingLogin | undefined } | undefined;
  /** Navigates to another URL. */
  go(url: string): void;
}

/** The browser APIs that the UI needs in addition to those for its sockets. */
export interface Browser extends SocketEnv {
  savedPeers: readonly string[];
  fetch: typeof fetch;
  tab: Tab;
  /** Reads a value from local storage. */
  load(name: string): string | undefined;
  save(name: string, value: string): void;
  /** Returns the full current URL. */
  address(): string;
  /**
   * Sets the address bar to a relative URL. With `isPush`, adds an entry to the browser's history.
   */
  show(address: string, isPush: boolean): void;
  /** UTC, ms. */
  localMs(): number;
  nextFrame(run: () => void): void;
  every(ms: number, run: () => void): void;
  /**
   * Plays tones in sequence (Hz; 0 is a rest). Returns false if the browser blocks audio, as it
   * does until the user interacts.
   */
  play(tones: readonly number[]): boolean;
}

export function createBrowser(window: Window & typeof globalThis): Browser {
  return {
    savedPeers: readPeers(),
    connect: (url) => new WebSocket(url) as Socket,
    fetch: window.fetch.bind(window),
    tab: createTab(window),
    address: () => window.location.href,
    show: addressBar(window.history),
    now: () => performance.now(),
    localMs: () => Date.now(),
    after: (ms, run) => {
      const timer = setTimeout(run, ms);
      return () => clearTimeout(timer);
    },
    every: (ms, run) => void setInterval(run, ms),
    play: tonePlayer(),
    nextFrame: (run) => void requestAnimationFrame(run),
    load: read,
    save: write,
    savePeers: (urls) => write(PEERS_KEY, JSON.stringify(urls)),
  };
}

function createTab({ location, history }: Window): Tab {
  // Two sites can be served under different paths of one proxy.
  const base = baseOf(location.href);
  const [name, loginName] = [`token ${base}`, `login ${base}`];
  const channel = new BroadcastChannel(name);
  return {
    token: () => read(name, 'sessionStorage') ?? '',
    saveToken: (token) => write(name, token, 'sessionStorage'),
    broadcast: (message) => channel.postMessage(message),
    listen: (listener) => (channel.onmessage = ({ data }) => listener(data as TabMessage)),
    takeTicket() {
      const [address, ticket] = location.href.split('#ticket=');
      if (ticket) history.replaceState(null, '', address);
      return ticket;
    },
    keepLogin: (pending) => write(loginName, JSON.stringify(pending), 'sessionStorage'),
    takeLogin() {
      if (routeOf(location.href).page !== REDIRECT_PAGE) return undefined;
      const [query, kept] = [
        new URLSearchParams(location.search),
        read(loginName, 'sessionStorage'),
      ];
      const pending = kept ? (JSON.parse(kept) as PendingLogin) : undefined;
      write(loginName, '', 'sessionStorage');
      history.replaceState(null, '', pending?.address ?? `${base}/`);
      return { query, pending };
    },
    go: (url) => location.assign(url),
  };
}

/** Duration of a tone, in seconds. */
const TONE_S = 0.09;

function tonePlayer(): Browser['play'] {
  let audio: AudioContext | undefined;
  return (tones) => {
    // Before the first user interaction, the browser would log an error for each attempt.
    if (typeof AudioContext === 'undefined' || navigator.userActivation?.hasBeenActive === false)
      return false;
    audio ??= new AudioContext();
    if (audio.state !== 'running') {
      void audio.resume();
      return false;
    }
    const volume = audio.createGain();
    volume.gain.value = 0.15;
    volume.connect(audio.destination);
    const begin = audio.currentTime;
    tones.forEach((hz, at) => {
      if (!audio || hz === 0) return;
      const tone = audio.createOscillator();
      tone.frequency.value = hz;
      tone.connect(volume);
      tone.start(begin + at * TONE_S);
      tone.stop(begin + (at + 1) * TONE_S);
    });
    return true;
  };
}

/**
 * Updates the address bar, debouncing replacements. Browsers reject more than a few hundred changes
 * in ten seconds.
 */
function addressBar(history: History): Browser['show'] {
  let pending: string | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const flush = () => {
    clearTimeout(timer);
    if (pending !== undefined) history.replaceState(null, '', pending);
    pending = undefined;
  };
  return (address, isPush) => {
    if (isPush) {
      flush();
      history.pushState(null, '', address);
    } else {
      clearTimeout(timer);
      pending = address;
      timer = setTimeout(flush, ADDRESS_MS);
    }
  };
}

function readPeers(): string[] {
  try {
    const stored: unknown = JSON.parse(read(PEERS_KEY) ?? '[]');
    return Array.isArray(stored) ? stored.filter((each) => typeof each === 'string') : [];
  } catch {
    return [];
  }
}

type StorageName = 'localStorage' | 'sessionStorage';

/** Storage may be blocked. The UI works without it. */
function read(name: string, store: StorageName = 'localStorage'): string | undefined {
  try {
    return window[store].getItem(`labkeeper.${name}`) ?? undefined;
  } catch {
    return undefined;
  }
}

function write(name: string, value: string, store: StorageName = 'localStorage'): void {
  try {
    window[store].setItem(`labkeeper.${name}`, value);
  } catch {
    // See `read`.
  }
}
