// The site's recent commands, and the commands that are being drafted or were sent in this UI.

import { type Client, describeError, RECENT_MAX } from '../api/client';
import { NOT_SENT, submitAndFollow } from '../command/submit';
import {
  announcement,
  begin,
  configure,
  confirm,
  DEADLINE_MS,
  type TagConfig,
  edit,
  fail,
  type Flow,
  applyUpdate,
  isSelecting,
  canStart,
  canStartSafe,
  review,
  select,
  applySelection,
} from '../command/flow';
import { isFinished, isPending } from '../command/progress';
import { withUpdate, mergeCommands } from '../command/recent';
import { labelOf } from '../command/set';
import { uuidV7 } from '../command/uuid';
import { type Command, CommandState } from '../gen/labkeeper/v1/command_pb.js';
import type { LiveResponse } from '../gen/labkeeper/v1/live_pb.js';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';
import type { Value } from '../gen/labkeeper/v1/value_pb.js';
import { Query, type Timer } from './query.svelte';
import { retryClockOf } from './operations.svelte';
import type { StatePart } from './part';

/** The client name for selections. Two tabs of one user are not distinguished. */
const CLIENT = 'page';

const isLongAction = ({ actionTimeoutMs }: Command) => actionTimeoutMs > 0n;

export class Commands implements StatePart {
  flows = $state.raw<ReadonlyMap<string, Flow>>(new Map());
  /** The text of the polite live region that announces a command's progress to screen readers. */
  announced = $state.raw('');
  /** The list from a node. Live updates are newer. */
  readonly query: Query<readonly Command[]>;

  /** The requests that a stop has overtaken. */
  private readonly withdrawn = new WeakSet<object>();
  private updates = $state.raw<readonly Command[]>([]);
  /** The latest commands of the whole site, newest first. */
  readonly latest = $derived.by(() =>
    mergeCommands(this.query.data ?? [], this.updates, RECENT_MAX),
  );
  private longActionUpdates = $state.raw<readonly Command[]>([]);
  /**
   * The latest long actions, newest first. They have a list of their own, because a sweep fills
   * `latest` within seconds.
   */
  readonly longActions = $derived.by(() =>
    mergeCommands(this.query.data?.filter(isLongAction) ?? [], this.longActionUpdates, RECENT_MAX),
  );

  constructor(
    private readonly client: Client,
    private readonly timer: Timer,
    private readonly canSend: () => boolean,
    private readonly configOf: (tag: string) => TagConfig | undefined,
  ) {
    this.query = new Query(client.listCommands, timer);
  }

  onStreamStart(): void {
    // An action may have ended while there was no stream, and it may be too old for the node's
    // list.
    const running = this.longActions.filter(isPending);
    this.longActionUpdates = [];
    for (const { id } of running) {
      // If the request fails, the action's next update brings it back.
      this.client.followCommand(id, true, 0).then(
        (command) => command && this.onCommand(command),
        () => {},
      );
    }
    this.query.start();
  }

  handle({ kind }: LiveResponse): void {
    if (kind.case === 'command') this.onCommand(kind.value);
  }

  /** Called when the configuration has arrived. An operator can start a draft before that. */
  onConfigLoaded(): void {
    this.flows = new Map(
      [...this.flows].map(([tag, flow]) => [tag, configure(flow, this.configOf(tag))]),
    );
  }

  /** Starts a draft for the tag, unless it has one or accepts no setpoint. */
  startDraft(reading: TagReading, readback: Value | undefined): void {
    const previous = this.flows.get(reading.tag);
    if (canStart(reading, previous))
      this.setFlow(reading.tag, begin(reading, readback, this.configOf(reading.tag), previous));
  }

  /**
   * Goes straight to review for a switch state or an action. Without `text`, uses the draft's
   * default.
   */
  propose(reading: TagReading, readback: Value | undefined, text?: string): void {
    this.startDraft(reading, readback);
    const flow = this.flows.get(reading.tag);
    if (flow) this.setFlow(reading.tag, review(text === undefined ? flow : edit(flow, { text })));
  }

  /** Like `propose`, for the safe value or a safe action. */
  proposeSafe(reading: TagReading, readback: Value | undefined, text?: string): void {
    const previous = this.flows.get(reading.tag);
    if (!canStartSafe(reading, previous)) return;

    const draft = begin(reading, readback, this.configOf(reading.tag), previous);
    this.setFlow(reading.tag, review(text === undefined ? draft : edit(draft, { text })));
  }

  setFlow(tag: string, flow: Flow | undefined): void {
    this.releaseSelection(this.flows.get(tag), flow);
    const flows = new Map(this.flows);
    if (flow) flows.set(tag, flow);
    else flows.delete(tag);
    this.flows = flows;
    const text = flow ? announcement(flow) : '';
    if (text) this.announced = text;
  }

  /** Selects the tag, if it requires select before operate. */
  async select(tag: string, actor: string): Promise<void> {
    const reviewed = this.flows.get(tag);
    if (reviewed?.stage !== 'review' || this.refuseWithoutLeader(reviewed)) return;
    const siteMs = this.timer.siteMs();
    const id = uuidV7(siteMs);
    const selecting = select(reviewed, { id, actor, siteMs });
    if (selecting === reviewed || selecting.stage !== 'review') return;
    this.setFlow(tag, selecting);
    const { value } = selecting;
    const finish = (result: Parameters<typeof applySelection>[2]) => {
      const flow = this.flows.get(tag);
      if (flow) this.setFlow(tag, applySelection(flow, id, result));
    };
    const submission = {
      deadlineMs: siteMs + DEADLINE_MS,
      submit: () => this.client.operations.select({ id, tag, value, actor, client: CLIENT }),
      isFinished: () => true,
    };
    await submitAndFollow(submission, retryClockOf(this.timer), {
      onResult: ({ untilUnixMs }) => finish({ untilMs: Number(untilUnixMs) }),
      onError: (error, finished) => finished && finish(error),
    });
  }

  /**
   * Sends the reviewed commands of several tags one after another, so that they enter the log in
   * this order. After a refusal or a timeout, the remaining commands stay in review. A non-empty
   * `reason` replaces the reason of each.
   */
  async sendAll(tags: readonly string[], actor: string, reason: string): Promise<void> {
    for (const tag of tags) {
      const flow = this.flows.get(tag);
      if (flow && reason) this.setFlow(tag, edit(flow, { reason }));
    }
    const id = uuidV7(this.timer.siteMs());
    for (const [at, tag] of tags.entries())
      if (!(await this.send(tag, actor, labelOf(id, at, tags.length)))) return;
  }

  /**
   * Sends the reviewed command, and returns whether the site accepted it before the deadline. If
   * the leader fails, retries with the next one until the deadline. `label` is appended to the
   * reason.
   */
  async send(tag: string, actor: string, label = ''): Promise<boolean> {
    const reviewed = this.flows.get(tag);
    if (reviewed?.stage !== 'review' || this.refuseWithoutLeader(reviewed)) return false;
    const siteMs = this.timer.siteMs();
    const sent = confirm(
      { ...reviewed, reason: `${reviewed.reason} ${label}`.trim() },
      { id: uuidV7(siteMs), actor, siteMs },
    );
    if (sent.stage !== 'sent') return false;
    this.setFlow(tag, sent);
    const { request, isVerified } = sent;
    const follow = () => this.client.followCommand(request.id, isVerified);
    const submission = {
      deadlineMs: Number(request.deadlineUnixMs),
      submit: () => {
        if (this.withdrawn.has(request)) return follow();
        return request.$typeName === 'labkeeper.v1.RunActionRequest'
          ? this.client.operations.run(request).then(({ command }) => command)
          : this.client.setSetpoint(request);
      },
      follow,
      isFinished: (command: Command) => isFinished(command, isVerified),
    };
    const isInTime = () => this.timer.siteMs() < submission.deadlineMs;
    return new Promise((resolve) => {
      const onResult = (command: Command) => {
        this.onCommand(command);
        resolve(command.state !== CommandState.REJECTED && isInTime());
      };
      const onError = (info: Parameters<typeof fail>[2], finished: boolean) => {
        const flow = this.flows.get(tag);
        if (flow) this.setFlow(tag, fail(flow, request.id, info, finished));
        if (finished || !isInTime()) resolve(false);
      };
      submitAndFollow(submission, retryClockOf(this.timer), { onResult, onError }).catch(
        (error: unknown) => onError(describeError(error), true),
      );
    });
  }

  /**
   * Ends the retries of the tag's command, which could otherwise arrive after a stop. Its outcome
   * is still followed.
   */
  withdraw(tag: string): void {
    const flow = this.flows.get(tag);
    if (flow?.stage === 'sent') this.withdrawn.add(flow.request);
  }

  /** Reports in the review that nothing can be sent. Returns whether it did. */
  private refuseWithoutLeader(flow: Extract<Flow, { stage: 'review' }>): boolean {
    if (this.canSend()) return false;
    this.setFlow(flow.tag, { ...flow, error: NOT_SENT });
    return true;
  }

  /**
   * Releases a selection when the user leaves the review, so that others can write. If the request
   * is lost, the selection expires.
   */
  private releaseSelection(before: Flow | undefined, after: Flow | undefined): void {
    if (before?.stage !== 'review' || !before.selection || isSelecting(before)) return;
    const { id, actor } = before.selection;
    if (after?.stage === 'sent' || (after?.stage === 'review' && after.selection)) return;
    this.client.operations.deselect({ id, tag: before.tag, actor }).catch(() => {});
  }

  private onCommand = (command: Command): void => {
    this.updates = withUpdate(this.updates, command, RECENT_MAX);
    if (isLongAction(command))
      this.longActionUpdates = withUpdate(this.longActionUpdates, command, RECENT_MAX);
    const flow = this.flows.get(command.tag);
    const next = flow && applyUpdate(flow, command);
    if (next && next !== flow) this.setFlow(command.tag, next);
  };
}
