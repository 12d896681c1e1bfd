// A mock cluster of three nodes for UI development. Run `npm run dev:mock` and open
// http://127.0.0.1:7780, or also run `npm run dev` for hot reloading.
//
//   LABKEEPER_MOCK_PORT        the first of three ports (7780), or 0 for any free ports
//   LABKEEPER_UI_DIST          the folder of the built UI (../dist)
//   LABKEEPER_MOCK_TAGS        adds this many tags, to test the UI under load
//   LABKEEPER_MOCK_AT          freezes the clock at this time, such as 2026-12-17T16:24:05Z
//
//   POST /mock/fail/lab-n1     kills a node              POST /mock/heal/lab-n1   restarts it
//   POST /mock/calm            removes all faults        POST /mock/trouble       restores the initial faults
//   POST /mock/raise/ALARM     raises an alarm           POST /mock/clear/ALARM   clears it; the name "flood" means 200 alarms
//   POST /mock/silence/DEVICE  stops its responses       POST /mock/wake/DEVICE   resumes them
//   POST /mock/trip/NAME       trips an interlock        POST /mock/mend/NAME     restores its condition
//   POST /mock/writes/DEVICE   lists the writes to it

import { create, fromBinary, fromJson, toJson } from '@bufbuild/protobuf';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { extname, join, normalize } from 'node:path';
import { WebSocketServer } from 'ws';
import {
  AcknowledgeAlarmRequestSchema,
  AlarmDeedRequestSchema,
  AlarmDeedResponseSchema,
  ListAlarmJournalResponseSchema,
  ListAlarmsResponseSchema,
  ShelveAlarmRequestSchema,
} from '../src/gen/labkeeper/v1/alarm_pb.js';
import { ListAuditResponseSchema } from '../src/gen/labkeeper/v1/audit_pb.js';
import {
  DrainNodeRequestSchema,
  DrainNodeResponseSchema,
  GetClusterStatusResponseSchema,
  TransferLeaderRequestSchema,
  TransferLeaderResponseSchema,
  UndrainNodeRequestSchema,
  UndrainNodeResponseSchema,
} from '../src/gen/labkeeper/v1/cluster_pb.js';
import {
  CommandState,
  GetCommandResponseSchema,
  ListCommandsResponseSchema,
  SetSetpointRequestSchema,
  SetSetpointResponseSchema,
} from '../src/gen/labkeeper/v1/command_pb.js';
import { QueryHistoryResponseSchema } from '../src/gen/labkeeper/v1/history_pb.js';
import { LiveRequestSchema } from '../src/gen/labkeeper/v1/live_pb.js';
import { ListSiteVersionsResponseSchema } from '../src/gen/labkeeper/v1/site_edit_pb.js';
import { GetSiteResponseSchema } from '../src/gen/labkeeper/v1/site_pb.js';
import { GetTagsResponseSchema } from '../src/gen/labkeeper/v1/tag_pb.js';
import {
  ControlChildRequestSchema,
  ControlChildResponseSchema,
  GetTaskResponseSchema,
  GetTreeResponseSchema,
} from '../src/gen/labkeeper/v1/tree_pb.js';
import { Alarms } from './alarms.mjs';
import { Audit } from './audit.mjs';
import { Cluster } from './cluster.mjs';
import { operationRoute } from './operations.mjs';
import { History } from './history.mjs';
import { Lab, POLL_MS } from './lab.mjs';
import { Trees } from './tree.mjs';
import { siteConfig, encode, frame, readings, selected } from './wire.mjs';

if (process.env.LABKEEPER_MOCK_AT) {
  const at = Date.parse(process.env.LABKEEPER_MOCK_AT);
  Date.now = () => at;
}

const BASE_PORT = Number(process.env.LABKEEPER_MOCK_PORT ?? 7780);
const HEARTBEAT_MS = 200;
const DIST = process.env.LABKEEPER_UI_DIST ?? new URL('../dist/', import.meta.url).pathname;
const TYPES = {
  '.html': 'text/html',
  '.js': 'text/javascript',
  '.css': 'text/css',
  '.svg': 'image/svg+xml',
  '.woff2': 'font/woff2',
};
// As strict as a node's policy, so that violations also show up here.
const CSP =
  "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self' data:; connect-src *; base-uri 'none'; form-action 'self'; require-trusted-types-for 'script'";

const servers = [0, 1, 2].map((i) =>
  createServer().listen(BASE_PORT && BASE_PORT + i, '127.0.0.1'),
);
await Promise.all(servers.map((server) => once(server, 'listening')));
const urls = servers.map((server) => `http://127.0.0.1:${server.address().port}`);

const lab = new Lab(Number(process.env.LABKEEPER_MOCK_TAGS ?? 0));
const audit = new Audit();
const cluster = new Cluster(lab, urls, audit, onCommand, onChange);
const trees = new Trees(lab, cluster);
const alarms = new Alarms(lab);
const history = new History(lab, cluster);
const clients = new Set();
const isLeader = (node) => cluster.leader === node.name;

function onCommand(command) {
  for (const client of clients)
    if (isLeader(client.node)) client.socket.send(encode('command', command));
  if (command.state >= CommandState.COMMITTED) for (const client of clients) sendSnapshots(client);
}

function onChange() {
  for (const client of clients) {
    if (!client.node.up) client.socket.terminate();
    else sendWelcome(client);
  }
}

function sendWelcome(client) {
  const { node, socket } = client;
  socket.send(
    encode('welcome', {
      node: node.name,
      isLeader: isLeader(node),
      term: BigInt(cluster.term),
      leader: cluster.leader,
      peers: cluster.nodes.map(({ url }) => url),
      timeUnixMs: BigInt(Date.now()),
      version: '0.1.0',
    }),
  );
  if (isLeader(node)) socket.send(encode('cluster', cluster.status(node.name)));
  sendSnapshots(client);
}

function sendSnapshots(client) {
  if (!isLeader(client.node)) return;
  for (const subscription of client.subscriptions) {
    subscription.generation = client.generation += 1;
    const { name, generation, tags } = subscription;
    client.socket.send(
      encode('snapshot', {
        term: BigInt(cluster.term),
        generation,
        name,
        tags: readings(tags, cluster),
      }),
    );
  }
}

/** Pushes the audit entries that the client has not received yet. */
function pushAudit(client) {
  if (client.auditFrom === undefined || !isLeader(client.node)) return;
  const { lastNumber } = audit.list(new URLSearchParams('limit=1'));
  const isFirst = client.auditFrom === 0n;
  if (!isFirst && client.auditFrom > lastNumber) return;
  const entries = isFirst
    ? []
    : audit.list(new URLSearchParams({ from: client.auditFrom })).entries;
  client.auditFrom = (entries.at(-1)?.number ?? lastNumber) + 1n;
  client.socket.send(encode('audit', { entries, lastNumber }));
}

setInterval(() => {
  const now = Date.now();
  lab.poll(now, cluster.isControlled);
  cluster.operate.poll(POLL_MS);
  alarms.poll(now);
  history.poll(now);
  cluster.index += 1n;
  for (const client of clients) {
    pushAudit(client);
    for (const { everyMs, generation, tags } of client.subscriptions)
      if (isLeader(client.node) && generation && tags.length > 0 && now % everyMs < POLL_MS)
        client.socket.send(encode('frame', frame(tags, cluster.term, generation, now)));
  }
}, POLL_MS);
setInterval(() => {
  for (const { socket } of clients)
    socket.send(
      encode('heartbeat', { term: BigInt(cluster.term), timeUnixMs: BigInt(Date.now()) }),
    );
}, HEARTBEAT_MS);
setInterval(() => {
  for (const { socket, node } of clients)
    if (isLeader(node)) socket.send(encode('cluster', cluster.status(node.name)));
  if (cluster.operate.isRamping()) for (const client of clients) sendSnapshots(client);
}, 1000);

const hoursAgoNs = (hours) => BigInt(Date.now() - hours * 3_600_000) * 1_000_000n;
/** The versions of the site configuration, newest first. */
const VERSIONS = [
  {
    number: 3n,
    timeUnixNs: hoursAgoNs(2),
    actor: 'ann',
    reason: 'the magnet needs a margin',
    fromBrowser: true,
    changes: ['~ devices.cryostat-1.tags.cold_head.alarms.too_warm.limit: 5.5 -> 5'],
    changeCount: 1n,
  },
  {
    number: 2n,
    timeUnixNs: hoursAgoNs(50),
    actor: 'ben',
    changes: ['+ devices.gas-1'],
    changeCount: 1n,
  },
  { number: 1n },
];

const toJsonMessage = (schema, more) => toJson(schema, create(schema, more));
const QUERIES = {
  '/api/v1/access/me': (node) => ({ node: node.name }),
  '/api/v1/logbook': () => ({}),
  '/api/v1/presets': () => ({}),
  '/api/v1/programs': () => ({}),
  '/api/v1/runs/list': () => ({}),
  // The mock's configuration cannot be edited. Its forms are read-only, and need no schema.
  '/api/v1/site/schema': () => ({ json: '{}' }),
  '/api/v1/site/keys': () => ({ readOnlyReason: 'the mock has one site configuration' }),
  '/api/v1/site/versions': () =>
    toJsonMessage(ListSiteVersionsResponseSchema, { versions: VERSIONS }),
  '/api/v1/alarms': (_, params) =>
    toJsonMessage(ListAlarmsResponseSchema, {
      alarms: alarms.list(params.get('all') === 'true'),
      logIndex: cluster.index,
    }),
  '/api/v1/alarms/journal': (_, params) =>
    toJsonMessage(ListAlarmJournalResponseSchema, {
      entries: alarms.entries(Number(params.get('limit')), BigInt(params.get('before') ?? 0)),
    }),
  '/api/v1/site': () =>
    toJsonMessage(GetSiteResponseSchema, { site: siteConfig(cluster), version: 3n }),
  '/api/v1/cluster': (node, params) =>
    toJson(GetClusterStatusResponseSchema, cluster.status(node.name, params.get('why') === 'true')),
  '/api/v1/audit': (_, params) => toJson(ListAuditResponseSchema, audit.list(params)),
  '/api/v1/tree': (node, params) =>
    toJson(GetTreeResponseSchema, trees.get(params.get('node') || node.name)),
  '/api/v1/tree/task': (_, params) =>
    toJsonMessage(GetTaskResponseSchema, trees.task(params.get('node'), params.get('path'))),
  '/api/v1/tags': (_, params) =>
    toJsonMessage(GetTagsResponseSchema, {
      tags: readings(selected(lab, params.getAll('selector')), cluster),
    }),
  '/api/v1/commands': () =>
    toJsonMessage(ListCommandsResponseSchema, {
      commands: [...cluster.commands.values()].reverse(),
    }),
};
/** Operations on nodes and tasks: the request schema, the response schema and the handler. */
const OPERATIONS = {
  '/api/v1/cluster/drain': [
    DrainNodeRequestSchema,
    DrainNodeResponseSchema,
    (request) => cluster.drain(request),
  ],
  '/api/v1/cluster/undrain': [
    UndrainNodeRequestSchema,
    UndrainNodeResponseSchema,
    (request) => cluster.undrain(request),
  ],
  '/api/v1/cluster/transfer-leader': [
    TransferLeaderRequestSchema,
    TransferLeaderResponseSchema,
    ({ node }) => {
      cluster.elect(node);
      return { leader: node, term: BigInt(cluster.term) };
    },
  ],
  '/api/v1/tree/control': [
    ControlChildRequestSchema,
    ControlChildResponseSchema,
    (request) => trees.control(request),
  ],
};
/** The request schemas of alarm operations, by the last part of the path. */
const ALARM_OPS = { acknowledge: AcknowledgeAlarmRequestSchema, shelve: ShelveAlarmRequestSchema };

async function respond(node, request, url) {
  const path = url.pathname;
  if (path.startsWith('/mock/')) return handleMockControl(path);
  // Every path without a dot is a route of the UI.
  if (!path.startsWith('/api/'))
    return serveFile(path.includes('.') ? path.slice(1) : 'index.html');
  // Reads are served from the node's own replica, with or without a leader.
  if (request.method === 'POST' && !cluster.leader)
    return [
      503,
      {
        code: 'LAB4001',
        message: 'no leader',
        remedy: 'Wait for the election, or start more nodes.',
      },
    ];
  if (path === '/api/v1/commands' && request.method === 'POST') {
    const command = cluster.set(
      fromJson(SetSetpointRequestSchema, JSON.parse(await bodyOf(request))),
    );
    return [200, toJsonMessage(SetSetpointResponseSchema, { command })];
  }
  if (OPERATIONS[path] && request.method === 'POST') {
    const [requestSchema, responseSchema, run] = OPERATIONS[path];
    const response = run(fromJson(requestSchema, JSON.parse(await bodyOf(request)))) ?? {};
    return response.code ? [409, response] : [200, toJsonMessage(responseSchema, response)];
  }
  if (path.startsWith('/api/v1/alarms/') && request.method === 'POST') {
    const op = path.split('/').pop();
    const { alarm, error } = alarms.operation(
      op,
      fromJson(ALARM_OPS[op] ?? AlarmDeedRequestSchema, JSON.parse(await bodyOf(request))),
    );
    return error
      ? [409, error]
      : [200, toJsonMessage(AlarmDeedResponseSchema, { alarm, logIndex: ++cluster.index })];
  }
  const handler = operationRoute(cluster, request.method, path);
  if (handler) {
    const result = handler(
      request.method === 'POST' ? JSON.parse(await bodyOf(request)) : url.searchParams,
    );
    if (request.method === 'POST') for (const client of clients) sendSnapshots(client);
    return result;
  }
  if (path === '/api/v1/history') {
    const { error, csv, response } = history.respond(url.searchParams);
    if (error) return [404, error];
    return csv === undefined
      ? [200, toJson(QueryHistoryResponseSchema, response)]
      : [200, csv, 'text/csv; charset=utf-8'];
  }
  if (QUERIES[path]) return [200, QUERIES[path](node, url.searchParams)];
  const command = cluster.commands.get(path.split('/').pop());
  if (!command)
    return [404, { code: 'LAB3014', message: 'no such command', remedy: 'Check the id.' }];
  for (
    const end = Date.now() + Number(url.searchParams.get('wait_ms_max') ?? 0);
    command.state < CommandState[url.searchParams.get('wait')?.toUpperCase() ?? 'VERIFIED'] &&
    Date.now() < end;
  ) {
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  return [200, toJsonMessage(GetCommandResponseSchema, { command })];
}

function handleMockControl(path) {
  const [, , verb, ...rest] = path.split('/');
  const name = rest.join('/');
  if (['trip', 'mend'].includes(verb)) {
    cluster.operate.trip(name, verb === 'trip');
    return [200, {}];
  }
  if (['calm', 'trouble'].includes(verb)) {
    lab.isNormal = verb === 'calm';
    return [200, {}];
  }
  if (['raise', 'clear'].includes(verb)) {
    if (name === 'flood') alarms.flood(verb === 'raise');
    else alarms.force(name, verb === 'raise');
    return [200, {}];
  }
  if (['silence', 'wake'].includes(verb)) {
    lab.silence(name, verb === 'silence');
    return [200, {}];
  }
  if (verb === 'writes')
    return [
      200,
      lab.writes.filter(({ device }) => device.endsWith(`/${name}`)).map(({ value }) => [value]),
    ];
  if (!['fail', 'heal'].includes(verb) || !cluster.nodes.some((node) => node.name === name))
    return [404, {}];
  cluster[verb](name);
  return [200, {}];
}

async function serveFile(path) {
  try {
    return [
      200,
      await readFile(join(DIST, normalize(`/${path}`))),
      TYPES[extname(path)] ?? 'application/octet-stream',
    ];
  } catch {
    return [404, { message: 'not found; is the web UI built? (npm run build)' }];
  }
}

async function bodyOf(request) {
  let text = '';
  for await (const chunk of request) text += chunk;
  return text;
}

for (const [i, node] of cluster.nodes.entries()) {
  const server = servers[i];
  server.on('request', async (request, response) => {
    // A dead node accepts only the mock's own control requests.
    if (!node.up && !request.url.startsWith('/mock/')) return request.socket.destroy();
    const [status, body, type] =
      request.method === 'OPTIONS'
        ? [204, '']
        : await respond(node, request, new URL(request.url, node.url));
    response.writeHead(status, {
      'content-type': type ?? 'application/json',
      'content-security-policy': CSP,
      'access-control-allow-origin': '*',
      'access-control-allow-headers': 'content-type',
      ...(type?.startsWith('text/csv') && {
        'content-disposition': 'attachment; filename="history.csv"',
      }),
    });
    response.end(type || status === 204 ? body : JSON.stringify(body));
  });
  const sockets = new WebSocketServer({ noServer: true });
  server.on('upgrade', (request, socket, head) => {
    if (!node.up) return socket.destroy();
    sockets.handleUpgrade(request, socket, head, (ws) => accept(node, ws));
  });
}
console.log(`The mock's nodes are at ${urls.join()}`);

function accept(node, socket) {
  const client = { node, socket, generation: 0, subscriptions: [], auditFrom: undefined };
  clients.add(client);
  sendWelcome(client);
  socket.on('message', (data) => {
    const { also, auditFrom, ...first } = fromBinary(LiveRequestSchema, data).kind.value;
    client.subscriptions = [{ ...first, name: '' }, ...also].map(
      ({ name, selectors, rateHzMax }) => ({
        ...{ name, tags: selected(lab, selectors), everyMs: 1_000 / (rateHzMax || 10) },
      }),
    );
    client.auditFrom = auditFrom || client.auditFrom || auditFrom;
    sendSnapshots(client);
  });
  socket.on('close', () => clients.delete(client));
  socket.on('error', () => clients.delete(client));
}
