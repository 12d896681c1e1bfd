// The I/O shell around `Link`. It owns the sockets and the timer, and decodes messages. All
// decisions are made by `Link`.

import { create, fromBinary, type MessageInitShape, toBinary } from '@bufbuild/protobuf';
import { isSecureUrl } from '../access/secure-url';
import { EVERYTHING } from '../data/subscription';
import {
  LiveRequestSchema,
  type LiveResponse,
  LiveResponseSchema,
} from '../gen/labkeeper/v1/live_pb.js';
import { toLinkMessage } from './link-message';
import { type Effect, Link } from './link';
import type { LinkView } from './link-view';

/** Frames per second. An operator cannot read faster. */
const RATE_HZ_MAX = 10;
/**
 * Frames per second when all tags are subscribed. Few are visible at once, and 10,000 tags take 1
 * Mbit/s.
 */
const ALL_HZ_MAX = 1;
/** The name of the fast subscription. */
const FAST_SUBSCRIPTION = 'closer';
const PATH = 'api/v1/live';
/** Received bytes are acknowledged at this interval, which is half of what the node requires. */
const ACK_BYTES = 8_192;

/**
 * Flow control for one socket: bytes received, bytes acknowledged, and whether the node expects
 * acknowledgements.
 */
interface FlowControl {
  bytes: number;
  acked: number;
  isEnabled: boolean;
}

/** The subset of WebSocket that is used. Tests supply a fake. */
export interface Socket {
  binaryType: string;
  onopen: (() => void) | null;
  onclose: (() => void) | null;
  onmessage: ((event: { data: unknown }) => void) | null;
  send(data: Uint8Array<ArrayBuffer>): void;
  close(): void;
}

/** The browser APIs that `Sockets` needs. */
export interface SocketEnv {
  connect(url: string): Socket;
  /** Monotonic, ms. */
  now(): number;
  /** Calls `run` after `ms`. Returns a function that cancels the timer. */
  after(ms: number, run: () => void): () => void;
  savePeers(urls: readonly string[]): void;
}

/** The error code of a node that the site has removed. */
const NODE_REMOVED = 'LAB4018';

export class Sockets {
  private readonly sockets = new Map<string, Socket>();
  /** The open sockets. Sending on any other is an error. */
  private readonly open = new Set<Socket>();
  private selectors: readonly string[] = [];
  private fast: readonly string[] = [];
  /** The first audit entry that a node should push. 0n means the next new one. */
  auditFrom = 0n;
  private cancelTimer: () => void = () => {};
  /** See `LinkView.removedUrl`. */
  private removedUrl = '';

  /**
   * `onData` receives the leader's messages with its URL. `onChange` is called after anything that
   * may change the view.
   */
  constructor(
    private readonly link: Link,
    private readonly env: SocketEnv,
    private readonly onData: (url: string, message: LiveResponse) => void,
    private readonly onChange: () => void,
    private readonly access = { token: '', isLocked: false, onUnauthorized: () => {} },
  ) {}

  start(): void {
    this.applyEffects(this.link.start(this.env.now()));
  }

  /**
   * Reconnects all sockets, which is the only way to present a new token. A locked UI opens none.
   */
  restart(): void {
    for (const url of [...this.sockets.keys()]) this.close(url);
    this.link.handleRestart(this.env.now());
    this.wake();
  }

  /** See `Link.handleWake`. */
  wake(): void {
    this.applyEffects(this.link.handleWake(this.env.now()));
  }

  /**
   * Subscribes to globs over segment/device/tag, with the `fast` ones at a higher rate. Followers
   * get the subscription too, so that they can send as soon as they become leader.
   */
  subscribe(selectors: readonly string[], fast: readonly string[]): void {
    [this.selectors, this.fast] = [selectors, fast];
    this.resubscribe();
  }

  /** Resends the subscription. Streams that are already running continue. */
  resubscribe(): void {
    for (const [url, socket] of this.sockets)
      if (this.open.has(socket)) socket.send(this.subscription(url));
  }

  dismissSwitch(): void {
    this.link.dismissSwitch();
    this.onChange();
  }

  view(): LinkView {
    return { ...this.link.view(this.env.now()), removedUrl: this.removedUrl };
  }

  private applyEffects(effects: readonly Effect[]): void {
    for (const effect of this.access.isLocked ? [] : effects) {
      if (effect.do === 'remember') this.env.savePeers(effect.urls);
      else if (effect.do === 'resubscribe') this.resubscribe();
      else if (effect.do === 'open') this.openSocket(effect.url);
      else this.close(effect.url);
    }
    this.arm();
    this.onChange();
  }

  private arm(): void {
    this.cancelTimer();
    const due = this.link.pollTimeout();
    if (due === undefined || this.access.isLocked) return;
    const wait = Math.max(0, due - this.env.now());
    this.cancelTimer = this.env.after(wait, () =>
      this.applyEffects(this.link.handleTimeout(this.env.now())),
    );
  }

  private openSocket(url: string): void {
    this.close(url);
    const socket = this.connect(url);
    if (!socket) return this.applyEffects(this.link.handleClose(url, this.env.now()));
    this.sockets.set(url, socket);
    socket.binaryType = 'arraybuffer';
    socket.onopen = () => {
      this.link.handleOpen(url, this.env.now());
      this.open.add(socket);
      if (this.access.token)
        socket.send(encode({ kind: { case: 'token', value: this.access.token } }));
      socket.send(this.subscription(url));
      this.arm();
    };
    const flow = { bytes: 0, acked: 0, isEnabled: false };
    socket.onmessage = ({ data }) =>
      data instanceof ArrayBuffer && this.handle(url, decodeAndAck(socket, data, flow));
    socket.onclose = () => {
      if (this.sockets.get(url) !== socket) return;
      this.sockets.delete(url);
      this.open.delete(socket);
      this.applyEffects(this.link.handleClose(url, this.env.now()));
    };
  }

  /**
   * Opens a socket. Returns undefined if it would send a token without TLS, or if the browser
   * refuses a plain URL from an HTTPS origin.
   */
  private connect(url: string): Socket | undefined {
    if (this.access.token && !isSecureUrl(url)) return undefined;
    try {
      return this.env.connect(`${url.replace(/^http/, 'ws')}/${PATH}`);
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

  private handle(url: string, message: LiveResponse): void {
    if (message.kind.case === 'refused') {
      if (message.kind.value.code === NODE_REMOVED) this.removedUrl = url;
      else this.access.onUnauthorized();
    }

    const linkMessage = toLinkMessage(message);
    if (!linkMessage) return;
    const { accept, effects } = this.link.handleMessage(url, linkMessage, this.env.now());
    if (accept) {
      this.removedUrl = '';
      this.onData(url, message);
    }
    this.applyEffects(effects);
  }

  private subscription(url: string): Uint8Array<ArrayBuffer> {
    const value = {
      selectors: [...this.selectors],
      rateHzMax: this.selectors === EVERYTHING ? ALL_HZ_MAX : RATE_HZ_MAX,
      parts: true,
      paced: true,
      alarms: true,
      relay: this.link.isRelay(url),
      also:
        this.fast.length === 0
          ? []
          : [{ name: FAST_SUBSCRIPTION, selectors: [...this.fast], rateHzMax: RATE_HZ_MAX }],
      auditFrom: this.auditFrom,
    };
    return encode({ kind: { case: 'subscribe', value } });
  }
}

/**
 * Decodes a message and acknowledges its bytes, so that the node can send more. A node of version
 * 0.1 would close the socket on an acknowledgement.
 */
function decodeAndAck(socket: Socket, data: ArrayBuffer, flow: FlowControl): LiveResponse {
  const message = fromBinary(LiveResponseSchema, new Uint8Array(data));
  if (message.kind.case === 'welcome') flow.isEnabled = message.kind.value.paces;
  flow.bytes += data.byteLength;
  if (flow.isEnabled && flow.bytes - flow.acked >= ACK_BYTES) {
    flow.acked = flow.bytes;
    socket.send(encode({ kind: { case: 'takenBytes', value: BigInt(flow.bytes) } }));
  }
  return message;
}

function encode(request: MessageInitShape<typeof LiveRequestSchema>): Uint8Array<ArrayBuffer> {
  return toBinary(LiveRequestSchema, create(LiveRequestSchema, request));
}
