// Typed client for the HTTP API in proto/. Takes and returns messages, and sends canonical JSON.

import {
  create,
  type DescMessage,
  fromJson,
  type JsonValue,
  type MessageInitShape,
  type MessageShape,
  toJson,
} from '@bufbuild/protobuf';
import {
  AcknowledgeAlarmRequestSchema,
  AlarmDeedRequestSchema,
  AlarmDeedResponseSchema,
  ListAlarmJournalResponseSchema,
  ListAlarmsResponseSchema,
  ShelveAlarmRequestSchema,
} from '../gen/labkeeper/v1/alarm_pb.js';
import { ListAuditResponseSchema } from '../gen/labkeeper/v1/audit_pb.js';
import {
  DrainNodeRequestSchema,
  DrainNodeResponseSchema,
  GetClusterStatusResponseSchema,
  TransferLeaderRequestSchema,
  TransferLeaderResponseSchema,
  UndrainNodeRequestSchema,
  UndrainNodeResponseSchema,
} from '../gen/labkeeper/v1/cluster_pb.js';
import {
  type Command,
  GetCommandResponseSchema,
  ListCommandsResponseSchema,
  type SetSetpointRequest,
  SetSetpointRequestSchema,
  SetSetpointResponseSchema,
} from '../gen/labkeeper/v1/command_pb.js';
import { type Error as SiteError, ErrorSchema } from '../gen/labkeeper/v1/error_pb.js';
import { QueryHistoryResponseSchema } from '../gen/labkeeper/v1/history_pb.js';
import { GetRunResponseSchema } from '../gen/labkeeper/v1/run_pb.js';
import {
  GetTagsResponseSchema,
  MeasureTagsRequestSchema,
  MeasureTagsResponseSchema,
} from '../gen/labkeeper/v1/tag_pb.js';
import {
  ControlChildRequestSchema,
  ControlChildResponseSchema,
  GetTaskResponseSchema,
  GetTreeResponseSchema,
} from '../gen/labkeeper/v1/tree_pb.js';
import { COMMIT_MS_MAX } from '../command/flow';
import { decodeArray } from '../data/array';
import type { Span } from '../data/series';
import { inferSite } from '../data/inferred-site';
import { AuthApi } from './auth';
import { OperationsApi } from './operations';
import { ScreensApi } from './screens';
import { decodeSite } from './site-json';
import { type Call, type Caller, callAny, Refusal } from './nodes';

/** A newer node may send fields that this UI does not know. */
const READ_OPTIONS = { ignoreUnknownFields: true };
/** How long a node may wait for a command to finish before it returns the current state, in ms. */
export const FOLLOW_MS_MAX = 5_000;
/** Timeout for a request that is forwarded to another node, in ms. Connecting takes up to 1.5 s. */
const FORWARD_MS = 2_000;
/**
 * Timeout for stopping a task, in ms. The task has five seconds to stop, and its node has eight
 * seconds to respond.
 */
const TASK_MS_MAX = FORWARD_MS + 8_000;
/** Timeout for a leadership transfer, in ms. It allows for three elections. */
const TRANSFER_MS_MAX = 3_000;
/** Timeout for a membership change, in ms. A joining node first receives the whole state. */
const MEMBERS_MS_MAX = 120_000;
/**
 * A history query gets 1 ms of timeout for this many ms of its time span, up to `HISTORY_MS_MAX`.
 */
const SPAN_PER_TIMEOUT_MS = 10_000;
const HISTORY_MS_MAX = 9_000;
/** Timeout for a query that reads every sample, such as a CSV export of ten tags. */
const CSV_MS_MAX = 10 * HISTORY_MS_MAX;
/**
 * How long a device may take for a requested reading, in ms. It is the longest wait that a node
 * accepts.
 */
const MEASURE_MS_MAX = 60_000;
/** Length of the list of recent commands. */
export const RECENT_MAX = 50;

/**
 * How long the demo retries commands after it has killed the leader, in ms, including the time to
 * choose a command.
 */
const OUTAGE_MS_MAX = 65_000;

/** The demo's measurements, counted from the node's death. */
export interface Outage {
  /** The node that was killed. */
  node: string;
  /** The tag that was set. */
  tag: string;
  committedMs: number;
  /** Time until the device had the value. */
  writtenMs: number;
  /** Who took over and how fast, and whether a command was lost. */
  summary: string;
}

/** The request schema of each alarm operation, keyed by its route name. */
const ALARM_OPS = {
  acknowledge: AcknowledgeAlarmRequestSchema,
  shelve: ShelveAlarmRequestSchema,
  unshelve: AlarmDeedRequestSchema,
  'out-of-service': AlarmDeedRequestSchema,
  'return-to-service': AlarmDeedRequestSchema,
  reset: AlarmDeedRequestSchema,
  comment: AlarmDeedRequestSchema,
} as const;
export type AlarmOp = keyof typeof ALARM_OPS;
export type AlarmRequest<Op extends AlarmOp> = MessageInitShape<(typeof ALARM_OPS)[Op]>;

/** A filter for audit entries. Times are UTC, in whole ms. */
interface AuditFilter {
  actions?: readonly string[];
  targets?: readonly string[];
  since?: number;
  until?: number;
}

export class Client {
  readonly screens = new ScreensApi(this);
  readonly operations = new OperationsApi(this);
  readonly auth = new AuthApi(this);

  constructor(private readonly caller: Caller) {}

  getCluster = () => this.get(GetClusterStatusResponseSchema, 'api/v1/cluster');

  /**
   * Returns the cluster status with the reasons for and against each node as the owner of each
   * segment.
   */
  explainCluster = () => this.get(GetClusterStatusResponseSchema, 'api/v1/cluster?why=true');

  drainNode = (request: MessageInitShape<typeof DrainNodeRequestSchema>) =>
    this.post(DrainNodeRequestSchema, DrainNodeResponseSchema, 'api/v1/cluster/drain', request);

  undrainNode = (request: MessageInitShape<typeof UndrainNodeRequestSchema>) =>
    this.post(
      UndrainNodeRequestSchema,
      UndrainNodeResponseSchema,
      'api/v1/cluster/undrain',
      request,
    );

  transferLeader = (node: string) =>
    // prettier-ignore
    this.post(TransferLeaderRequestSchema, TransferLeaderResponseSchema, 'api/v1/cluster/transfer-leader', { node }, { waitMs: TRANSFER_MS_MAX, noRetry: true });

  /** Makes the node that served the UI, which has no site yet, join the site of node `to`. */
  joinCluster = (to: string) => this.changeMembers('join', { to });

  removeNode = (node: string, actor: string) => this.changeMembers('leave', { node, actor });

  raiseLevel = (actor: string) => this.changeMembers('raise-level', { actor });

  /** Asks the demo at this URL to kill the leader. Resolves once a command has succeeded again. */
  killLeader = (demoUrl: string) => this.callDemo(demoUrl, 'kill-leader') as Promise<Outage>;

  /** As `killLeader`, but for any node of the demo, which then stays off. */
  powerOff = (demoUrl: string, node: string) =>
    this.callDemo(demoUrl, `nodes/${node}/power-off`) as Promise<Outage>;

  powerOn = (demoUrl: string, node: string) => this.callDemo(demoUrl, `nodes/${node}/power-on`);

  private callDemo(demoUrl: string, path: string) {
    const call: Call = { method: 'POST', path, waitMs: OUTAGE_MS_MAX, noRetry: true };
    return callAny(this.caller, { ...call, at: demoUrl, token: '' });
  }

  /** Returns a node's supervision tree. */
  getTree = (node: string) =>
    this.call(GetTreeResponseSchema, {
      method: 'GET',
      path: `api/v1/tree?${new URLSearchParams({ node })}`,
      waitMs: FORWARD_MS,
    });

  /** Returns a task's exits and log lines. */
  getTask = (node: string, path: string) =>
    this.call(GetTaskResponseSchema, {
      method: 'GET',
      path: `api/v1/tree/task?${new URLSearchParams({ node, path })}`,
      waitMs: FORWARD_MS,
    });

  /** Acts on a task. The request has no id, so it is not retried. */
  controlChild = (request: MessageInitShape<typeof ControlChildRequestSchema>) =>
    this.post(
      ControlChildRequestSchema,
      ControlChildResponseSchema,
      'api/v1/tree/control',
      request,
      {
        waitMs: TASK_MS_MAX,
        noRetry: true,
      },
    );

  /** Returns audit entries starting at number `from`, or the newest entries if it is 0. */
  listAudit = (from: bigint, limit: number, filter: AuditFilter = {}) => {
    const params = new URLSearchParams(
      Object.entries({ from, limit, ...filter }).map(([name, value]) => [name, String(value)]),
    );
    return this.get(ListAuditResponseSchema, `api/v1/audit?${params}`);
  };

  getTags = async (selectors: readonly string[]) => {
    const params = new URLSearchParams(selectors.map((selector) => ['selector', selector]));
    return (await this.get(GetTagsResponseSchema, `api/v1/tags?${params}`)).tags;
  };

  /** Has the devices read these tags, and returns their readings. */
  measure = async (selectors: string[]) => {
    const request = { selectors, waitMsMax: MEASURE_MS_MAX };
    const options = { waitMs: MEASURE_MS_MAX, noRetry: true };
    return (
      await this.post(
        MeasureTagsRequestSchema,
        MeasureTagsResponseSchema,
        'api/v1/tags/measure',
        request,
        options,
      )
    ).tags;
  };

  /** Returns the latest array of an array tag, or undefined if its owner has none. */
  getArray = async (tag: string) => {
    const call: Call = {
      method: 'GET',
      path: `api/v1/array?${new URLSearchParams({ tag })}`,
      waitMs: FORWARD_MS,
      isBinary: true,
    };
    return decodeArray((await callAny(this.caller, call)) as ArrayBuffer);
  };

  /** Returns a tag's history in at most `points` rows, or slightly more raw samples. */
  getHistory = async (tag: string, { from, to }: Span, points: number) => {
    const params = new URLSearchParams({
      selector: tag,
      from: `${Math.floor(from)}`,
      to: `${Math.floor(to)}`,
      points: `${points}`,
    });
    const waitMs = Math.min(HISTORY_MS_MAX, (to - from) / SPAN_PER_TIMEOUT_MS);
    return (
      await this.call(QueryHistoryResponseSchema, {
        method: 'GET',
        path: `api/v1/history?${params}`,
        waitMs,
      })
    ).tags;
  };

  /**
   * Returns the statistics of all samples of a tag, with one message for each unit that the tag
   * had.
   */
  getSummary = async (tag: string, { from, to }: Span) => {
    const params = new URLSearchParams({
      selector: tag,
      from: `${Math.floor(from)}`,
      to: `${Math.floor(to)}`,
      format: 'summary',
    });
    return (
      await this.call(QueryHistoryResponseSchema, {
        method: 'GET',
        path: `api/v1/history?${params}`,
        waitMs: CSV_MS_MAX,
      })
    ).tags;
  };

  /**
   * Returns the value at time `ms` of each tag that matches the globs. A glob that ends in
   * "@setpoint" selects the setpoint.
   */
  getValuesAt = async (globs: readonly string[], ms: number) => {
    const params = new URLSearchParams(globs.map((glob) => ['selector', glob]));
    for (const [name, time] of Object.entries({ from: Math.floor(ms), to: Math.floor(ms) + 1 }))
      params.set(name, `${time}`);
    const call: Call = { method: 'GET', path: `api/v1/history?${params}`, waitMs: HISTORY_MS_MAX };
    return (await this.call(QueryHistoryResponseSchema, call)).tags;
  };

  /**
   * Returns a tag's history, and its setpoint history if it is writable. A node of another version
   * may not support the latter.
   */
  getTrend = async (tag: string, span: Span, points: number, isWritable: boolean) => {
    const commanded = isWritable
      ? this.getHistory(`${tag}@setpoint`, span, points).catch(() => [])
      : [];
    return { read: await this.getHistory(tag, span, points), commanded: await commanded };
  };

  /**
   * Returns history as CSV: a row per sample up to `points` rows, or a column per tag with a row
   * each `every` ms.
   */
  getCsv = (
    tags: readonly string[],
    { from, to }: Span,
    rows: { points: number } | { every: number },
  ) => {
    const params = new URLSearchParams(tags.map((tag) => ['selector', tag]));
    const query = {
      from: Math.floor(from),
      to: Math.ceil(to),
      ...rows,
      format: 'every' in rows ? 'wide' : 'csv',
    };
    for (const [name, value] of Object.entries(query)) params.set(name, String(value));
    return callAny(this.caller, {
      method: 'GET',
      path: `api/v1/history?${params}`,
      waitMs: CSV_MS_MAX,
      isText: true,
    }) as Promise<string>;
  };

  getSite = () =>
    this.caller.access?.isRemote ? this.getTags([]).then(inferSite) : this.getWholeSite();

  private getWholeSite = async () =>
    decodeSite((await callAny(this.caller, { method: 'GET', path: 'api/v1/site' })) as JsonValue);

  /**
   * Returns a program's run with `limit` steps, starting at number `from`. Without `from`, these
   * are the latest steps.
   */
  getRun = (device: string, limit: number, from?: number) => {
    const params = new URLSearchParams({
      device,
      limit: `${limit}`,
      ...(from !== undefined && { from: `${from}` }),
    });
    return this.get(GetRunResponseSchema, `api/v1/runs?${params}`);
  };

  listAlarms = () => this.get(ListAlarmsResponseSchema, 'api/v1/alarms');

  /**
   * Returns at most `limit` alarm journal entries before number `before`, newest first. 0n starts
   * at the newest.
   */
  listAlarmJournal = async (limit: number, before: bigint) =>
    (
      await this.get(
        ListAlarmJournalResponseSchema,
        `api/v1/alarms/journal?limit=${limit}&before=${before}`,
      )
    ).entries;

  /** Sends an alarm operation. It is idempotent by request id, on any node. */
  sendAlarmOp = <Op extends AlarmOp>(op: Op, request: AlarmRequest<Op>) =>
    this.post<DescMessage, typeof AlarmDeedResponseSchema>(
      ALARM_OPS[op],
      AlarmDeedResponseSchema,
      `api/v1/alarms/${op}`,
      request,
    );

  listCommands = async () =>
    (await this.get(ListCommandsResponseSchema, `api/v1/commands?limit=${RECENT_MAX}`)).commands;

  /** Sends a command. It is idempotent by id, on any node. */
  async setSetpoint(request: SetSetpointRequest): Promise<Command | undefined> {
    const body = toJson(SetSetpointRequestSchema, request);
    const call: Call = { method: 'POST', path: 'api/v1/commands', body, waitMs: request.waitMsMax };
    return (await this.call(SetSetpointResponseSchema, call)).command;
  }

  /**
   * Waits up to `waitMs` for a command to finish, and returns its state. Returns undefined if no
   * node knows it.
   */
  async followCommand(
    id: string,
    isVerified = true,
    waitMs = FOLLOW_MS_MAX,
  ): Promise<Command | undefined> {
    const wait = isVerified ? 'verified' : 'written';
    const path = `api/v1/commands/${encodeURIComponent(id)}?wait=${wait}&wait_ms_max=${waitMs}`;
    try {
      return (await this.call(GetCommandResponseSchema, { method: 'GET', path, waitMs })).command;
    } catch (error) {
      if (error instanceof Refusal && error.status === 404) return undefined;
      throw error;
    }
  }

  getFile = (call: Call) => callAny(this.caller, { ...call, isFile: true }) as Promise<Blob>;

  get<Desc extends DescMessage>(schema: Desc, path: string): Promise<MessageShape<Desc>> {
    return this.call(schema, { method: 'GET', path });
  }

  /** Sends a request as JSON. */
  post<Request extends DescMessage, Desc extends DescMessage>(
    requestSchema: Request,
    responseSchema: Desc,
    path: string,
    request: MessageInitShape<Request>,
    options: Partial<Call> = {},
  ): Promise<MessageShape<Desc>> {
    return this.call(responseSchema, {
      method: 'POST',
      path,
      body: toJson(requestSchema, create(requestSchema, request)),
      waitMs: COMMIT_MS_MAX,
      ...options,
    });
  }

  /** Sends a membership change. The result appears in the cluster status. */
  private changeMembers(op: string, body: Record<string, string>): Promise<unknown> {
    return callAny(this.caller, {
      method: 'POST',
      path: `api/v1/cluster/${op}`,
      body,
      waitMs: MEMBERS_MS_MAX,
      noRetry: true,
    });
  }

  async call<Desc extends DescMessage>(schema: Desc, call: Call): Promise<MessageShape<Desc>> {
    return fromJson(schema, (await callAny(this.caller, call)) as JsonValue, READ_OPTIONS);
  }
}

/** Describes a failed call to the user, with the node's own error if it sent one. */
export function describeError(failure: unknown): Pick<SiteError, 'code' | 'message' | 'remedy'> {
  if (failure instanceof Refusal) {
    try {
      return fromJson(ErrorSchema, failure.body as JsonValue, READ_OPTIONS);
    } catch {
      return {
        code: '',
        message: `The node answered ${failure.message}.`,
        remedy: 'Try again. If it persists, check the node’s log.',
      };
    }
  }
  const message = failure instanceof Error ? failure.message : String(failure);
  return { code: '', message, remedy: 'Check the network and that the nodes are running.' };
}
