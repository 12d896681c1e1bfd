// The site's alarms, and the alarm operations sent from this UI.

import type { AlarmOp, AlarmRequest, Client } from '../api/client';
import { hasEscalated, summaryOf, worstByTag } from '../data/alarms';
import { AlarmWatch } from '../data/alarm-watch';
import type { AlarmStatus, ListAlarmsResponse } from '../gen/labkeeper/v1/alarm_pb.js';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import { Query, type Timer } from './query.svelte';
import { Operations } from './operations.svelte';
import type { StatePart } from './part';

/**
 * Refresh interval of the list, in ms. A node that does not push alarms is polled at this interval.
 */
const EVERY_MS = 1_000;

/** The error code for acknowledging an occurrence that is not the current one. */
const STALE_OCCURRENCE = 'LAB7102';

/** The state of an alarm operation: pending if `error` is empty, otherwise refused. */
export interface AlarmOpState {
  error: string;
  /** Whether it was refused because the alarm has changed. */
  hasChanged: boolean;
}

export class Alarms implements StatePart {
  /** The latest list. It is stale while there is no leader. */
  readonly query: Query<ListAlarmsResponse>;
  /** The most urgent first. */
  readonly all = $derived.by(() => this.query.data?.alarms ?? []);
  readonly summary = $derived(summaryOf(this.all));
  /** The most urgent alarm of each tag. */
  readonly byTag = $derived(worstByTag(this.all));
  /** Pending and refused operations, by alarm. */
  operations = $state.raw<ReadonlyMap<string, AlarmOpState>>(new Map());

  private readonly runner: Operations;
  private readonly pushed = new AlarmWatch();
  /**
   * The list last pushed by the leader. Undefined if there is none, or if an operation was sent
   * since.
   */
  private latest: ListAlarmsResponse | undefined;

  constructor(
    private readonly client: Client,
    timer: Timer,
    private readonly isLive: () => boolean,
  ) {
    this.query = new Query(this.fetchList, timer, EVERY_MS);
    this.runner = new Operations(timer);
  }

  start(): () => void {
    return this.query.start();
  }

  onStreamStart(): void {
    this.pushed.reset();
    this.latest = undefined;
  }

  handle({ kind }: LiveResponse): void {
    if (kind.case === 'alarms') {
      this.latest = this.pushed.apply(kind.value);
      if (this.latest) this.query.start();
    } else if (kind.case === 'snapshot' && kind.value.first === 0 && this.query.error) {
      // A leader is back, so retry the failed query at once. A leader of an earlier version does
      // not push alarms.
      this.query.start();
    }
  }

  /**
   * Acknowledges this occurrence and no later one. The alarm is shown as acknowledged only after
   * the site confirms it.
   */
  async acknowledge(seen: AlarmStatus, actor: string, comment = ''): Promise<boolean> {
    const { alarm, occurrence } = seen;
    const now = this.all.find((each) => each.alarm === alarm);
    if (now && hasEscalated(now, seen)) {
      this.setOperation(alarm, { error: 'The alarm has changed.', hasChanged: true });
      return false;
    }
    return this.act('acknowledge', alarm, { occurrence, actor, comment });
  }

  /**
   * Sends an alarm operation, one at a time per alarm, and retries if the leader is lost. Returns
   * whether it succeeded.
   */
  async act<Name extends AlarmOp>(
    op: Name,
    alarm: string,
    request: AlarmRequest<Name>,
  ): Promise<boolean> {
    if (this.operations.get(alarm)?.error === '') return false;
    this.setOperation(alarm, { error: '', hasChanged: false });
    const isDone = await this.runner.run(alarm, (id) =>
      this.client.sendAlarmOp(op, { ...request, alarm, id }),
    );
    const refusal = this.runner.all.get(alarm)?.error;
    this.setOperation(
      alarm,
      refusal && { error: refusal.message, hasChanged: refusal.code === STALE_OCCURRENCE },
    );
    // After the last of several concurrent operations, fetch the list, because the socket's update
    // may lag.
    if (![...this.operations.values()].some(({ error }) => error === '')) {
      this.latest = undefined;
      this.query.start();
    }
    return isDone;
  }

  /** Returns the pushed list if it is current, and otherwise fetches it. */
  private fetchList = async (): Promise<ListAlarmsResponse> => {
    if (!this.isLive()) throw new Error('there is no leader');
    return this.latest ?? this.client.listAlarms();
  };

  private setOperation(alarm: string, op: AlarmOpState | undefined): void {
    const operations = new Map(this.operations);
    if (op) operations.set(alarm, op);
    else operations.delete(alarm);
    this.operations = operations;
  }
}
