// The contract in proto/ as functions: messages in, messages out, canonical JSON on the wire.

import { create, type DescMessage, fromJson, type JsonValue, type MessageInitShape, type MessageShape, toJson } from '@bufbuild/protobuf';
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
import { GetSiteResponseSchema } from '../gen/labkeeper/v1/site_pb.js';
import { GetTagsResponseSchema } from '../gen/labkeeper/v1/tag_pb.js';
import {
  ControlChildRequestSchema,
  ControlChildResponseSchema,
  GetTaskResponseSchema,
  GetTreeResponseSchema,
} from '../gen/labkeeper/v1/tree_pb.js';
import { COMMIT_MS_MAX } from '../command/deed';
import type { Span } from '../data/series';
import { siteOf } from '../data/undeclared';
import { Door } from './door';
import { Hands } from './hands';
import { type Call, type Caller, callAny, Refusal } from './nodes';

/** A newer node may say more than this page knows. */
const READ = { ignoreUnknownFields: true };
/** How long a node may wait for a command's end before it answers with where the command stands, in ms. */
export const FOLLOW_MS_MAX = 5_000;
/** How long a node may take to answer for another, in ms: it opens a connection within 1.5 s. */
const PASSED_ON_MS = 2_000;
/** How long it may take to end a task, in ms: it gets five seconds, and the node that does it eight. */
const TASK_MS_MAX = PASSED_ON_MS + 8_000;
/** How long leadership may take to move, in ms: three elections. */
const TRANSFER_MS_MAX = 3_000;
/** How long a change of members may take, in ms: a node that joins gets the whole state first. */
const MEMBERS_MS_MAX = 120_000;
/** A node that reads the past from its files gets a ms for so many of them, up to a limit in ms. */
const PAST_PER_MS = 10_000;
const PAST_MS_MAX = 9_000;
/** The same for a sheet, which has up to ten tags. */
const SHEET_MS_MAX = 10 * PAST_MS_MAX;
/** Commands in the list of recent ones. */
export const RECENT_MAX = 50;

/** How long a demonstration tries commands after it has killed the leader, in ms, with what it takes to choose one. */
const OUTAGE_MS_MAX = 65_000;

/** What a demonstration measured from the leader's death on. */
export interface Outage {
  /** The node that led. */
  node: string;
  /** What was set. */
  tag: string;
  committedMs: number;
  /** Until the tag's device had it. */
  writtenMs: number;
}

/** What people do about an alarm, as its routes are called, with what each asks for. */
const ALARM_DEEDS = {
  acknowledge: AcknowledgeAlarmRequestSchema,
  shelve: ShelveAlarmRequestSchema,
  unshelve: AlarmDeedRequestSchema,
  'out-of-service': AlarmDeedRequestSchema,
  'return-to-service': AlarmDeedRequestSchema,
  reset: AlarmDeedRequestSchema,
  comment: AlarmDeedRequestSchema,
} as const;
export type AlarmDeed = keyof typeof ALARM_DEEDS;
export type AlarmRequest<Deed extends AlarmDeed> = MessageInitShape<(typeof ALARM_DEEDS)[Deed]>;

/** Which entries of the audit; times are UTC, in whole ms. */
interface AuditChoice {
  actions?: readonly string[];
  targets?: readonly string[];
  since?: number;
  until?: number;
}

export class Client {
  readonly hands = new Hands(this);
  readonly door = new Door(this);

  constructor(private readonly caller: Caller) {}

  getCluster = () => this.get(GetClusterStatusResponseSchema, 'api/v1/cluster');

  /** With what speaks for and against each node as the owner of each segment. */
  explainCluster = () => this.get(GetClusterStatusResponseSchema, 'api/v1/cluster?why=true');

  drainNode = (request: MessageInitShape<typeof DrainNodeRequestSchema>) =>
    this.post(DrainNodeRequestSchema, DrainNodeResponseSchema, 'api/v1/cluster/drain', request);

  undrainNode = (request: MessageInitShape<typeof UndrainNodeRequestSchema>) =>
    this.post(UndrainNodeRequestSchema, UndrainNodeResponseSchema, 'api/v1/cluster/undrain', request);

  transferLeader = (node: string) =>
    this.post(TransferLeaderRequestSchema, TransferLeaderResponseSchema, 'api/v1/cluster/transfer-leader', { node }, { waitMs: TRANSFER_MS_MAX, isOnce: true }); // prettier-ignore

  /** Lets the page's own node, which belongs to no site, join that of another. */
  joinCluster = (to: string) => this.changeMembers('join', { to });

  removeNode = (node: string, actor: string) => this.changeMembers('leave', { node, actor });

  raiseLevel = (actor: string) => this.changeMembers('raise-level', { actor });

  /** Has the demonstration that takes orders there kill the leader. It answers once a command has gone through. */
  killLeader = (demonstration: string) => {
    const call: Call = { method: 'POST', path: 'kill-leader', waitMs: OUTAGE_MS_MAX, isOnce: true };
    return callAny(this.caller, { ...call, at: demonstration, token: '' }) as Promise<Outage>;
  };

  /** What runs in a node. */
  getTree = (node: string) =>
    this.call(GetTreeResponseSchema, { method: 'GET', path: `api/v1/tree?${new URLSearchParams({ node })}`, waitMs: PASSED_ON_MS });

  /** How a task has ended, and what it has logged. */
  getTask = (node: string, path: string) =>
    this.call(GetTaskResponseSchema, {
      method: 'GET',
      path: `api/v1/tree/task?${new URLSearchParams({ node, path })}`,
      waitMs: PASSED_ON_MS,
    });

  /** Acts on a task. It has no id, so it is asked for once. */
  controlChild = (request: MessageInitShape<typeof ControlChildRequestSchema>) =>
    this.post(ControlChildRequestSchema, ControlChildResponseSchema, 'api/v1/tree/control', request, { waitMs: TASK_MS_MAX, isOnce: true });

  /** Entries of the audit from this number on; from 0 the newest. */
  listAudit = (from: bigint, limit: number, only: AuditChoice = {}) => {
    const asked = new URLSearchParams(Object.entries({ from, limit, ...only }).map(([name, value]) => [name, String(value)]));
    return this.get(ListAuditResponseSchema, `api/v1/audit?${asked}`);
  };

  getTags = async (selectors: readonly string[]) => {
    const asked = new URLSearchParams(selectors.map((selector) => ['selector', selector]));
    return (await this.get(GetTagsResponseSchema, `api/v1/tags?${asked}`)).tags;
  };

  /** What was recorded of a tag, in at most so many rows, or a few more samples. */
  getHistory = async (tag: string, { from, to }: Span, points: number) => {
    const asked = new URLSearchParams({ selector: tag, from: `${Math.floor(from)}`, to: `${Math.floor(to)}`, points: `${points}` });
    const waitMs = Math.min(PAST_MS_MAX, (to - from) / PAST_PER_MS);
    return (await this.call(QueryHistoryResponseSchema, { method: 'GET', path: `api/v1/history?${asked}`, waitMs })).tags;
  };

  /** What was in force at a moment, of each tag that some globs stand for; with "@setpoint" behind them, of its setpoint. */
  getMoment = async (globs: readonly string[], ms: number) => {
    const asked = new URLSearchParams(globs.map((glob) => ['selector', glob]));
    for (const [name, time] of Object.entries({ from: Math.floor(ms), to: Math.floor(ms) + 1 })) asked.set(name, `${time}`);
    const call: Call = { method: 'GET', path: `api/v1/history?${asked}`, waitMs: PAST_MS_MAX };
    return (await this.call(QueryHistoryResponseSchema, call)).tags;
  };

  /** What was recorded of a tag, and what was commanded if there can be any. A node of another version may know nothing of that. */
  getPast = async (tag: string, span: Span, points: number, isWritable: boolean) => {
    const commanded = isWritable ? this.getHistory(`${tag}@setpoint`, span, points).catch(() => []) : [];
    return { read: await this.getHistory(tag, span, points), commanded: await commanded };
  };

  /** A sheet of what was recorded. Negative times count back from now, and 0 is now. */
  getSheet = (tags: readonly string[], { from, to }: Span, points: number) => {
    const asked = new URLSearchParams(tags.map((tag) => ['selector', tag]));
    for (const [name, value] of Object.entries({ from, to, points, format: 'csv' })) asked.set(name, String(value));
    return callAny(this.caller, { method: 'GET', path: `api/v1/history?${asked}`, waitMs: SHEET_MS_MAX, isText: true }) as Promise<string>;
  };

  getSite = () => (this.caller.access?.isRemote ? this.getTags([]).then(siteOf) : this.get(GetSiteResponseSchema, 'api/v1/site'));

  listAlarms = () => this.get(ListAlarmsResponseSchema, 'api/v1/alarms');

  /** At most `limit` changes of alarms, newest first, from before the one with that number; 0n: from the newest on. */
  listAlarmJournal = async (limit: number, before: bigint) =>
    (await this.get(ListAlarmJournalResponseSchema, `api/v1/alarms/journal?limit=${limit}&before=${before}`)).entries;

  /** Does something about an alarm; under one id it is done once, whichever nodes are asked. */
  doAboutAlarm = <Deed extends AlarmDeed>(deed: Deed, request: AlarmRequest<Deed>) =>
    this.post<DescMessage, typeof AlarmDeedResponseSchema>(ALARM_DEEDS[deed], AlarmDeedResponseSchema, `api/v1/alarms/${deed}`, request);

  listCommands = async () => (await this.get(ListCommandsResponseSchema, `api/v1/commands?limit=${RECENT_MAX}`)).commands;

  /** Sends a command; sent again with the same id, by whatever node, it is the same command. */
  async setSetpoint(request: SetSetpointRequest): Promise<Command | undefined> {
    const body = toJson(SetSetpointRequestSchema, request);
    const call: Call = { method: 'POST', path: 'api/v1/commands', body, waitMs: request.waitMsMax };
    return (await this.call(SetSetpointResponseSchema, call)).command;
  }

  /** Where a command stands, after waiting for its end for a while; undefined if no node has heard of it. */
  async followCommand(id: string, isVerified = true, waitMs = FOLLOW_MS_MAX): Promise<Command | undefined> {
    const wait = isVerified ? 'verified' : 'written';
    const path = `api/v1/commands/${encodeURIComponent(id)}?wait=${wait}&wait_ms_max=${waitMs}`;
    try {
      return (await this.call(GetCommandResponseSchema, { method: 'GET', path, waitMs })).command;
    } catch (error) {
      if (error instanceof Refusal && error.status === 404) return undefined;
      throw error;
    }
  }

  get<Desc extends DescMessage>(schema: Desc, path: string): Promise<MessageShape<Desc>> {
    return this.call(schema, { method: 'GET', path });
  }

  /** Sends a request as JSON. */
  post<Request extends DescMessage, Desc extends DescMessage>(
    asked: Request,
    answered: Desc,
    path: string,
    request: MessageInitShape<Request>,
    more: Partial<Call> = {},
  ): Promise<MessageShape<Desc>> {
    return this.call(answered, { method: 'POST', path, body: toJson(asked, create(asked, request)), waitMs: COMMIT_MS_MAX, ...more });
  }

  /** What has come of it stands in the cluster's status. */
  private changeMembers(deed: string, body: Record<string, string>): Promise<unknown> {
    return callAny(this.caller, { method: 'POST', path: `api/v1/cluster/${deed}`, body, waitMs: MEMBERS_MS_MAX, isOnce: true });
  }

  async call<Desc extends DescMessage>(schema: Desc, call: Call): Promise<MessageShape<Desc>> {
    return fromJson(schema, (await callAny(this.caller, call)) as JsonValue, READ);
  }
}

/** What a failed call means to a person: the node's own words if it gave any. */
export function errorOf(failure: unknown): Pick<SiteError, 'code' | 'message' | 'remedy'> {
  if (failure instanceof Refusal) {
    try {
      return fromJson(ErrorSchema, failure.body as JsonValue, READ);
    } catch {
      return { code: '', message: `The node answered ${failure.message}.`, remedy: 'Try again; if it lasts, look at the node’s log.' };
    }
  }
  const message = failure instanceof Error ? failure.message : String(failure);
  return { code: '', message, remedy: 'Check the network and that the nodes run.' };
}
