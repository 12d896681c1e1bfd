// An API client that answers the usual queries as of a past time, so that views need no code for
// replay.
//
// It answers only from recorded data. It refuses any other query, so that live state is never
// mistaken for past state. It also refuses every operation.

import { create } from '@bufbuild/protobuf';
import { hasSetpoint } from '../command/entry';
import { commandOf, COMMAND_ACTIONS, ENTRIES_MAX, TAKEOVER_ACTIONS } from '../data/from-audit';
import { Journal, timeOf } from '../data/journal';
import { alarmsAt, changedSince, clusterAt, commandAt, readingsAt, SETPOINT } from '../data/replay';
import { ListAlarmsResponseSchema } from '../gen/labkeeper/v1/alarm_pb.js';
import type { Alarm, Site, Tag } from '../gen/labkeeper/v1/site_pb.js';
import { Client } from './client';

/** Access to the current site configuration. */
export interface ConfigLookup {
  site: () => Site | undefined;
  tagOf: (path: string) => Tag | undefined;
  alarmOf: (path: string) => Alarm | undefined;
}

/** Number of commands to show before the replay time: one screen. Each needs its own request. */
const COMMANDS_MAX = 20;

/** Imitates a node's rejection. */
const refuse = async () =>
  new Response(JSON.stringify({ message: 'This is not recorded, and a replay is read-only.' }), {
    status: 409,
  });

export class ReplayClient extends Client {
  private readonly journal: Journal;
  /** Responses by query. Recorded history does not change, so each query is sent once. */
  private readonly cache = new Map<string, Promise<unknown>>();

  /** `ms` is the replay time, UTC. `live` is the client for the live site. */
  constructor(
    private readonly live: Client,
    private readonly ms: number,
    private readonly config: ConfigLookup,
  ) {
    super({ fetch: refuse, urls: () => ['past'] });
    this.journal = new Journal(live.listAlarmJournal);
  }

  override getHistory: Client['getHistory'] = (tag, { from, to }, points) =>
    this.cached(`${tag} ${from} ${to} ${points}`, () =>
      this.live.getHistory(tag, { from, to }, points),
    );

  override getCluster = () =>
    this.cached('cluster', async () => {
      const [cluster, moves] = await Promise.all([
        this.live.getCluster(),
        this.live.listAudit(0n, ENTRIES_MAX, { actions: TAKEOVER_ACTIONS }),
      ]);
      return clusterAt(this.ms, cluster, moves);
    });

  /**
   * Finds the commands in the audit log, and then fetches their steps, which are retained for a
   * day.
   */
  override listCommands = async () => {
    const { entries } = await this.listAudit(0n, COMMANDS_MAX, { actions: COMMAND_ACTIONS });
    const commands = entries.map(async (entry) => {
      const retained =
        entry.commandId &&
        (await this.cached(entry.commandId, () =>
          this.live.followCommand(entry.commandId, true, 0),
        ));
      return retained ? commandAt(this.ms, retained) : commandOf(entry);
    });
    return (await Promise.all(commands)).reverse();
  };

  override getTags = async (selectors: readonly string[]) => {
    const isGlob = (selector: string) => /[*?]/.test(selector);
    // A node rejects a query that contains an unknown tag name.
    const known = selectors.filter((selector) => isGlob(selector) || this.config.tagOf(selector));
    const withSetpoints = known.filter(
      (selector) => isGlob(selector) || hasSetpoint(this.config.tagOf(selector)),
    );
    const query = (globs: readonly string[]) =>
      globs.length > 0 ? this.live.getValuesAt(globs, this.ms) : [];
    const [cluster, ...results] = await Promise.all([
      this.getCluster(),
      query(known),
      query(withSetpoints.map((selector) => selector + SETPOINT)),
    ]);
    const ownerOf = (segment: string) =>
      cluster.segments.find(({ name }) => name === segment)?.owner ?? '';
    return readingsAt(this.ms, results.flat(), this.config.site(), ownerOf);
  };

  override listAlarms = () =>
    this.cached('alarms', async () => {
      const [present, recent] = await Promise.all([
        this.live.listAlarms(),
        this.journal.read(this.ms),
      ]);
      const before = new Set(recent.filter(this.isBefore).map(({ alarm }) => alarm));
      // If an alarm has changed since the replay time, its previous change may be much older.
      const isComplete = [...changedSince(this.ms, recent)].every((alarm) => before.has(alarm));
      const journal = isComplete ? recent : await this.journal.read(0);
      const oldest = journal.at(-1);
      if (oldest && oldest.number > 1n && !this.isBefore(oldest))
        throw new Error('the alarm journal does not go back that far');
      const configOf = (path: string) => {
        const [alarm, tag] = [
          this.config.alarmOf(path),
          this.config.tagOf(path.replace(/\/[^/]*$/, '')),
        ];
        return alarm && { alarm, unit: tag?.unit ?? '' };
      };
      return create(ListAlarmsResponseSchema, {
        alarms: alarmsAt(this.ms, present.alarms, journal, configOf),
      });
    });

  override listAlarmJournal: Client['listAlarmJournal'] = (limit, before) =>
    this.cached(`journal ${limit} ${before}`, async () => {
      if (before > 0n) return this.live.listAlarmJournal(limit, before);
      return (await this.journal.read(this.ms)).filter(this.isBefore).slice(0, limit);
    });

  override listAudit: Client['listAudit'] = (from, limit, filter) =>
    this.cached(`audit ${from} ${limit} ${JSON.stringify(filter)}`, () =>
      this.live.listAudit(from, limit, { ...filter, until: Math.floor(this.ms) }),
    );

  private isBefore = (entry: { timeUnixNs: bigint }): boolean => timeOf(entry) <= this.ms;

  private cached<T>(key: string, query: () => Promise<T>): Promise<T> {
    const existing = this.cache.get(key) as Promise<T> | undefined;
    const response = existing ?? query();
    this.cache.set(key, response);
    if (!existing) response.catch(() => this.cache.delete(key));
    return response;
  }
}
