// The shell around the link: real sockets, a real clock, decoded messages. It decides nothing.

import { create, fromBinary, type MessageInitShape, toBinary } from '@bufbuild/protobuf';
import { isPrivate } from '../access/private';
import { EVERYTHING } from '../data/wanted';
import { LiveRequestSchema, type LiveResponse, LiveResponseSchema } from '../gen/labkeeper/v1/live_pb.js';
import { heardOf } from './heard';
import { type Effect, Link } from './link';
import type { LinkView } from './link-view';

/** Frames a second: an operator reads no faster. */
const RATE_HZ_MAX = 10;
/** The same of everything, which nobody sees at once: 10,000 tags take a megabit a second. */
const ALL_HZ_MAX = 1;
/** What tags are called that are followed more closely. */
const CLOSER = 'closer';
const PATH = 'api/v1/live';
/** After so many bytes a node is told that they are taken: half of what it must be told after. */
const TAKEN_BYTES = 8_192;

/** What has come over one socket, in bytes, how much of that its node knows of, and whether it wants to. */
interface Taken {
  bytes: number;
  said: number;
  isWanted: boolean;
}

/** The part of a WebSocket that is used; tests bring their own. */
export interface Socket {
  binaryType: string;
  onopen: (() => void) | null;
  onclose: (() => void) | null;
  onmessage: ((event: { data: unknown }) => void) | null;
  send(data: Uint8Array<ArrayBuffer>): void;
  close(): void;
}

/** What the shell takes from its surroundings. */
export interface Surroundings {
  connect(url: string): Socket;
  /** Monotonic, ms. */
  now(): number;
  /** Calls back after so many ms; returns how to cancel. */
  after(ms: number, run: () => void): () => void;
  remember(urls: readonly string[]): void;
}

export class Sockets {
  private readonly sockets = new Map<string, Socket>();
  /** Those that are open: what is sent to others is an error. */
  private readonly open = new Set<Socket>();
  private selectors: readonly string[] = [];
  private closer: readonly string[] = [];
  /** From which entry of the audit on a node tells of it; 0n: from the next one on. */
  auditFrom = 0n;
  private cancelTimer: () => void = () => {};

  /** `onData` gets what the leader says, with its address; `onChange` is told after everything that may change the view. */
  constructor(
    private readonly link: Link,
    private readonly around: Surroundings,
    private readonly onData: (url: string, message: LiveResponse) => void,
    private readonly onChange: () => void,
    private readonly access = { token: '', isLocked: false, doubt: () => {} },
  ) {}

  start(): void {
    this.carryOut(this.link.start(this.around.now()));
  }

  /** Another token is to be shown, which only a new socket can; a page that is locked has none. */
  restart(): void {
    for (const url of [...this.sockets.keys()]) this.close(url);
    this.link.handleRestart(this.around.now());
    this.wake();
  }

  /** See `Link.handleWake`. */
  wake(): void {
    this.carryOut(this.link.handleWake(this.around.now()));
  }

  /**
   * Chooses what to see, as globs over segment/device/tag, and which of it more closely than the rest. A follower is told too, so that it can
   * send the moment it leads.
   */
  subscribe(selectors: readonly string[], closer: readonly string[]): void {
    [this.selectors, this.closer] = [selectors, closer];
    this.repeat();
  }

  /** Says again what is wanted. What a node tells already goes on. */
  repeat(): void {
    for (const [url, socket] of this.sockets) if (this.open.has(socket)) socket.send(this.subscription(url));
  }

  dismissSwitch(): void {
    this.link.dismissSwitch();
    this.onChange();
  }

  view(): LinkView {
    return this.link.view(this.around.now());
  }

  private carryOut(effects: readonly Effect[]): void {
    for (const effect of this.access.isLocked ? [] : effects) {
      if (effect.do === 'remember') this.around.remember(effect.urls);
      else if (effect.do === 'repeat') this.repeat();
      else if (effect.do === 'open') this.begin(effect.url);
      else this.close(effect.url);
    }
    this.arm();
    this.onChange();
  }

  private arm(): void {
    this.cancelTimer();
    const due = this.link.pollTimeout();
    if (due === undefined || this.access.isLocked) return;
    const wait = Math.max(0, due - this.around.now());
    this.cancelTimer = this.around.after(wait, () => this.carryOut(this.link.handleTimeout(this.around.now())));
  }

  private begin(url: string): void {
    this.close(url);
    const socket = this.connect(url);
    if (!socket) return this.carryOut(this.link.handleClose(url, this.around.now()));
    this.sockets.set(url, socket);
    socket.binaryType = 'arraybuffer';
    socket.onopen = () => {
      this.link.handleOpen(url, this.around.now());
      this.open.add(socket);
      if (this.access.token) socket.send(encoded({ kind: { case: 'token', value: this.access.token } }));
      socket.send(this.subscription(url));
      this.arm();
    };
    const taken = { bytes: 0, said: 0, isWanted: false };
    socket.onmessage = ({ data }) => data instanceof ArrayBuffer && this.hear(url, take(socket, data, taken));
    socket.onclose = () => {
      if (this.sockets.get(url) !== socket) return;
      this.sockets.delete(url);
      this.open.delete(socket);
      this.carryOut(this.link.handleClose(url, this.around.now()));
    };
  }

  /** Undefined where the browser does not even try: from a page that came over TLS, a plain address. Nor does a token go there. */
  private connect(url: string): Socket | undefined {
    if (this.access.token && !isPrivate(url)) return undefined;
    try {
      return this.around.connect(`${url.replace(/^http/, 'ws')}/${PATH}`);
    } catch {
      return undefined;
    }
  }

  private close(url: string): void {
    const socket = this.sockets.get(url);
    if (!socket) return;
    this.sockets.delete(url);
    this.open.delete(socket);
    socket.onopen = socket.onmessage = socket.onclose = null;
    socket.close();
  }

  private hear(url: string, message: LiveResponse): void {
    if (message.kind.case === 'refused') this.access.doubt();
    const heard = heardOf(message);
    if (!heard) return;
    const { accept, effects } = this.link.handleMessage(url, heard, this.around.now());
    if (accept) this.onData(url, message);
    this.carryOut(effects);
  }

  private subscription(url: string): Uint8Array<ArrayBuffer> {
    const value = {
      selectors: [...this.selectors],
      rateHzMax: this.selectors === EVERYTHING ? ALL_HZ_MAX : RATE_HZ_MAX,
      parts: true,
      paced: true,
      alarms: true,
      relay: this.link.isRelay(url),
      also: this.closer.length === 0 ? [] : [{ name: CLOSER, selectors: [...this.closer], rateHzMax: RATE_HZ_MAX }],
      auditFrom: this.auditFrom,
    };
    return encoded({ kind: { case: 'subscribe', value } });
  }
}

/** Decodes a message, and lets its node send more. One of version 0.1 would close the socket at such a word. */
function take(socket: Socket, data: ArrayBuffer, taken: Taken): LiveResponse {
  const message = fromBinary(LiveResponseSchema, new Uint8Array(data));
  if (message.kind.case === 'welcome') taken.isWanted = message.kind.value.paces;
  taken.bytes += data.byteLength;
  if (taken.isWanted && taken.bytes - taken.said >= TAKEN_BYTES) {
    taken.said = taken.bytes;
    socket.send(encoded({ kind: { case: 'takenBytes', value: BigInt(taken.bytes) } }));
  }
  return message;
}

function encoded(request: MessageInitShape<typeof LiveRequestSchema>): Uint8Array<ArrayBuffer> {
  return toBinary(LiveRequestSchema, create(LiveRequestSchema, request));
}
