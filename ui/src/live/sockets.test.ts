import { create, fromBinary, type MessageInitShape, toBinary } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { LiveRequestSchema, LiveResponseSchema } from '../gen/labkeeper/v1/live_pb.js';
import { Link } from './link';
import { type Socket, Sockets, type SocketEnv } from './sockets';

const N1 = 'http://10.1.0.5:7680';
const N2 = 'http://10.2.0.5:7680';

type ResponseKind = NonNullable<
  Exclude<MessageInitShape<typeof LiveResponseSchema>, { $typeName: string }>['kind']
>;

class FakeSocket implements Socket {
  binaryType = '';
  onopen: (() => void) | null = null;
  onclose: (() => void) | null = null;
  onmessage: ((event: { data: unknown }) => void) | null = null;
  readonly sent: Uint8Array[] = [];
  closed = false;

  constructor(readonly url: string) {}
  send(data: Uint8Array): void {
    this.sent.push(data);
  }
  close(): void {
    this.closed = true;
  }
  emit(kind: ResponseKind): void {
    const bytes = toBinary(LiveResponseSchema, create(LiveResponseSchema, { kind }));
    this.onmessage?.({
      data: bytes.buffer.slice(bytes.byteOffset, bytes.byteOffset + bytes.byteLength),
    });
  }
}

/** Sets up `Sockets` with a manual clock and passive fake sockets. */
function setup() {
  const opened: FakeSocket[] = [];
  const timer: { at: number; run: (() => void) | undefined } = { at: 0, run: undefined };
  const state = {
    now: 0,
    savedPeers: [] as readonly string[],
    shown: [] as string[],
    timersArmed: 0,
  };
  const env: SocketEnv = {
    connect: (url) => {
      const socket = new FakeSocket(url);
      opened.push(socket);
      return socket;
    },
    now: () => state.now,
    after: (ms, run) => {
      state.timersArmed += 1;
      Object.assign(timer, { at: state.now + ms, run });
      return () => {
        if (timer.run === run) state.timersArmed -= 1;
        timer.run = undefined;
      };
    },
    savePeers: (urls) => (state.savedPeers = urls),
  };
  const sockets = new Sockets(
    new Link(N1, [], () => 0),
    env,
    (url, { kind }) => state.shown.push(`${url} ${kind.case}`),
    () => {},
  );
  const advanceTo = (ms: number) => {
    while (timer.run && timer.at <= ms) {
      const run = timer.run;
      timer.run = undefined;
      state.timersArmed -= 1;
      state.now = timer.at;
      run();
    }
    state.now = ms;
  };
  sockets.start();
  return { opened, state, sockets, advanceTo };
}

const welcome = (isLeader: boolean, node: string): ResponseKind => ({
  case: 'welcome',
  value: { node, isLeader, term: 3n, leader: 'n1', peers: [N1, N2] },
});
const frame = (term: bigint): ResponseKind => ({ case: 'frame', value: { term, generation: 1 } });

it('subscribes on every socket, and passes on only the leader’s messages', () => {
  const { opened, state, sockets } = setup();
  expect(opened.map((socket) => socket.url)).toEqual(['ws://10.1.0.5:7680/api/v1/live']);
  const [first] = opened as [FakeSocket];
  first.onopen?.();
  expect(fromBinary(LiveRequestSchema, first.sent[0] as Uint8Array).kind).toMatchObject({
    case: 'subscribe',
    value: { rateHzMax: 10, parts: true, auditFrom: 0n },
  });
  first.emit(welcome(true, 'n1'));
  expect(state.savedPeers).toEqual([N1, N2]);
  const second = opened[1] as FakeSocket;
  second.onopen?.();
  second.emit(welcome(false, 'n2'));
  second.emit(frame(3n));
  first.emit(frame(3n));
  expect(state.shown).toEqual([`${N1} welcome`, `${N1} frame`]);
  expect(sockets.view().phase).toBe('live');
});

it('replaces a silent socket, and ignores late messages from it', () => {
  const { opened, state, advanceTo, sockets } = setup();
  const [first] = opened as [FakeSocket];
  first.onopen?.();
  first.emit(welcome(true, 'n1'));
  first.emit(frame(3n));
  const late = first.onmessage;
  advanceTo(1_000);
  expect(first.closed).toBe(true);
  expect(late).not.toBeNull();
  expect(first.onmessage).toBeNull();
  expect(opened.filter((socket) => socket.url.includes('10.1.0.5'))).toHaveLength(2);
  expect(sockets.view().phase).toBe('lost');
  expect(state.shown).toHaveLength(2);
});

it('arms one timer, however many messages arrive', () => {
  const { opened, state } = setup();
  const [first] = opened as [FakeSocket];
  first.onopen?.();
  first.emit(welcome(true, 'n1'));
  for (let i = 0; i < 100; i++) first.emit(frame(3n));
  expect(state.timersArmed).toBe(1);
});

it('retries a socket that never opened', () => {
  const { opened, advanceTo } = setup();
  advanceTo(60_000);
  // Two seconds for each attempt, and pauses that grow to half of five seconds.
  expect(opened.length).toBeGreaterThan(10);
  expect(opened.length).toBeLessThan(30);
});

it('continues with the other nodes if the browser refuses to open a socket', () => {
  const opened: string[] = [];
  const env: SocketEnv = {
    connect: (url) => {
      if (url.startsWith('ws:'))
        throw new DOMException('a page over TLS opens no plain socket', 'SecurityError');
      opened.push(url);
      return new FakeSocket(url);
    },
    now: () => 0,
    after: () => () => {},
    savePeers: () => {},
  };
  const link = new Link('https://lab.example/labkeeper', [N1], () => 0);
  const noop = () => {};
  const sockets = new Sockets(link, env, noop, noop);
  sockets.start();
  expect(opened).toEqual(['wss://lab.example/labkeeper/api/v1/live']);
  expect(sockets.view()).toMatchObject({ known: 2, phase: 'connecting' });
});

it.each([true, false])(
  'acknowledges received bytes only to a node that supports it: %s',
  (paces) => {
    const [socket] = setup().opened as [FakeSocket];
    socket.onopen?.();
    const messages: ResponseKind[] = [
      { case: 'welcome', value: { node: 'n1', isLeader: true, term: 3n, paces } },
      { case: 'frame', value: { term: 3n, values: Array<number>(2_000).fill(1) } },
    ];
    for (const kind of [...messages, frame(3n)]) socket.emit(kind);
    const bytes = messages.reduce(
      (sum, kind) =>
        sum + toBinary(LiveResponseSchema, create(LiveResponseSchema, { kind })).length,
      0,
    );
    expect(
      socket.sent.slice(1).map((sent) => fromBinary(LiveRequestSchema, sent).kind.value),
    ).toEqual(paces ? [BigInt(bytes)] : []);
  },
);

it('shows the removal of a node until a leader is found', () => {
  const { opened, sockets } = setup();
  const [first] = opened as [FakeSocket];
  first.onopen?.();
  first.emit(welcome(false, 'n1'));
  first.emit({ case: 'refused', value: { code: 'LAB4018' } });
  expect(sockets.view().removedUrl).toBe(N1);

  const second = opened[1] as FakeSocket;
  second.onopen?.();
  second.emit(welcome(true, 'n2'));
  expect(sockets.view().removedUrl).toBe('');
});
