// The browser as the page uses it. The only place that touches clocks, storage and sockets of the real world.

import type { Socket, Surroundings } from './live/sockets';
import { baseOf } from './view/route';

const PEERS_KEY = 'peers';

/** How long an address must last to be shown, in ms: a key that is held down repeats thirty times a second. */
const ADDRESS_MS = 100;

/** What a tab tells the others: which token it has, where an empty one asks for theirs; or with which it has logged out. */
export interface Word {
  has?: string;
  left?: string;
}

/** What is this tab's own, and what it shares with the others of its origin. */
export interface Tab {
  /** The token that it had before a reload; empty for none. */
  token(): string;
  keep(token: string): void;
  tell(word: Word): void;
  listen(hear: (word: Word) => void): void;
  /** The ticket that it was opened with, which is taken out of its address. */
  takeTicket(): string | undefined;
  /** Leaves this page for another. */
  go(url: string): void;
}

/** What the page takes from the browser, beyond what its sockets take. */
export interface Browser extends Surroundings {
  remembered: readonly string[];
  fetch: typeof fetch;
  tab: Tab;
  /** What was kept in this browser under a name; undefined if nothing was. */
  recall(name: string): string | undefined;
  keep(name: string, value: string): void;
  /** The whole address at which the page is. */
  address(): string;
  /** Shows another one, relative to it; a step can be taken back. */
  show(address: string, isStep: boolean): void;
  /** UTC, ms. */
  localMs(): number;
  nextFrame(run: () => void): void;
  every(ms: number, run: () => void): void;
  /** Sounds tones one after another, in Hz; 0 is a rest. False if the browser keeps the page silent: it does until somebody touches it. */
  play(tones: readonly number[]): boolean;
}

export function browserOf(window: Window & typeof globalThis): Browser {
  return {
    remembered: readPeers(),
    connect: (url) => new WebSocket(url) as Socket,
    fetch: window.fetch.bind(window),
    tab: tabOf(window),
    address: () => window.location.href,
    show: addressBar(window.history),
    now: () => performance.now(),
    localMs: () => Date.now(),
    after: (ms, run) => {
      const timer = setTimeout(run, ms);
      return () => clearTimeout(timer);
    },
    every: (ms, run) => void setInterval(run, ms),
    play: loudspeaker(),
    nextFrame: (run) => void requestAnimationFrame(run),
    recall: read,
    keep: write,
    remember: (urls) => write(PEERS_KEY, JSON.stringify(urls)),
  };
}

function tabOf({ location, history }: Window): Tab {
  // Two sites may stand below two paths of one proxy.
  const name = `token ${baseOf(location.href)}`;
  const others = new BroadcastChannel(name);
  return {
    token: () => read(name, 'sessionStorage') ?? '',
    keep: (token) => write(name, token, 'sessionStorage'),
    tell: (word) => others.postMessage(word),
    listen: (hear) => (others.onmessage = ({ data }) => hear(data as Word)),
    takeTicket() {
      const [address, ticket] = location.href.split('#ticket=');
      if (ticket) history.replaceState(null, '', address);
      return ticket;
    },
    go: (url) => location.assign(url),
  };
}

/** How long a tone lasts, in seconds. */
const TONE_S = 0.09;

function loudspeaker(): Browser['play'] {
  let audio: AudioContext | undefined;
  return (tones) => {
    // Asked before anybody has touched the page, a browser notes a fault each time.
    if (typeof AudioContext === 'undefined' || navigator.userActivation?.hasBeenActive === false) return false;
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

/** Shows addresses, but not each of a row that is run through: browsers refuse more than some hundred changes in ten seconds. */
function addressBar(history: History): Browser['show'] {
  let waiting: string | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const settle = () => {
    clearTimeout(timer);
    if (waiting !== undefined) history.replaceState(null, '', waiting);
    waiting = undefined;
  };
  return (address, isStep) => {
    if (isStep) {
      settle();
      history.pushState(null, '', address);
    } else {
      clearTimeout(timer);
      waiting = address;
      timer = setTimeout(settle, ADDRESS_MS);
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

type Store = 'localStorage' | 'sessionStorage';

/** Storage may be forbidden; the page works without it. */
function read(name: string, store: Store = 'localStorage'): string | undefined {
  try {
    return window[store].getItem(`labkeeper.${name}`) ?? undefined;
  } catch {
    return undefined;
  }
}

function write(name: string, value: string, store: Store = 'localStorage'): void {
  try {
    window[store].setItem(`labkeeper.${name}`, value);
  } catch {
    // See `read`.
  }
}
