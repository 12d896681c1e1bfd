// The steps of one change of the site configuration.
//
//   editing --review--> planning --valid--> reviewing --apply--> saving --> saved
//      ^                   |                    ^                  |
//      +---- problems -----+                    +-- other version -+   The plan is made again, and needs a new confirmation.
//
// A change that stops a run stays in `saving`, and is sent again until the run's cleanup has ended.

import { describeError } from '../../api/client';
import { Refusal } from '../../api/nodes';
import type { EditRequest, SiteEditApi } from '../../api/site-edit';
import type { ChangedItem } from '../../gen/labkeeper/v1/site_edit_pb.js';
import type { PlanSiteResponse, SiteProblem } from '../../gen/labkeeper/v1/site_pb.js';
import type { Timer } from '../../state/query.svelte';
import { authorsOf } from './changed-values';
import { changedKeys, type Edit, takenName, toWire, withNewParts } from './edits';
import { labelOf, type Table, textOf } from './schema';

const CONFLICT = 'LAB2002';
const RUN_STOPPING = 'LAB2011';
const WOULD_LOSE = 'LAB4019';
/**
 * The pause between two attempts, in ms, and their number. Together they outlast several elections.
 */
const RETRY_MS = 500;
const ATTEMPTS_MAX = 30;

export type Proposal = { edits: readonly Edit[] } | { revertTo: bigint };
type Api = Pick<SiteEditApi, 'keys' | 'edit' | 'versions'>;

const isUnanswered = (failure: unknown) => !(failure instanceof Refusal) || failure.status >= 500;

export class SiteChange {
  phase = $state<'editing' | 'planning' | 'reviewing' | 'saving' | 'saved'>('editing');
  /** The table that the form edits, as the site had it and as the user has changed it. */
  original = $state.raw<Table>();
  draft = $state.raw<Table>({});
  plan = $state.raw<PlanSiteResponse>();
  /** The changes of the plan, as the review lists them. */
  lines = $state.raw<readonly string[]>([]);
  items = $state.raw<readonly ChangedItem[]>([]);
  problems = $state.raw<readonly SiteProblem[]>([]);
  /** Why the last step has not succeeded. */
  error = $state('');
  /** The version that has the change. */
  savedVersion = $state(0n);
  /** Whether the site has stopped runs for this change, and they are still cleaning up. */
  isWaitingForRuns = $state(false);
  /** Whether a cleanup is slow or impossible, so that the user may decide to do without it. */
  canSkipCleanup = $state(false);
  /** The request that is being sent, or else the last one of this review. */
  private request: EditRequest | undefined;
  /** The version from which `original` was read. */
  private originalVersion = 0n;
  /** Whether an attempt to save got no response, so that the change may have been applied. */
  private isUncertain = false;
  private proposal: Proposal = { edits: [] };

  /**
   * `path` leads to the table that the form edits. It is undefined if the form only adds or
   * reverts.
   */
  constructor(
    private readonly api: Api,
    private readonly timer: Pick<Timer, 'after'>,
    private readonly path?: readonly string[],
  ) {}

  /** Fetches the table. Returns whether it exists. */
  load = async (): Promise<boolean> => {
    const { table, version } = await this.fetch();
    this.originalVersion = version;
    [this.original, this.draft] = [table, table ?? {}];
    return table !== undefined;
  };

  /** Plans a change against the active version. */
  async review(proposal: Proposal): Promise<void> {
    [this.proposal, this.phase, this.error, this.problems, this.isUncertain] = [
      proposal,
      'planning',
      '',
      [],
      false,
    ];
    this.endWaiting();
    try {
      await this.retry(() => this.makePlan(), CONFLICT);
    } catch (failure) {
      this.error = describeError(failure).message;
    }
    this.phase =
      this.error || this.problems.some(({ isError }) => isError) ? 'editing' : 'reviewing';
  }

  back(): void {
    [this.phase, this.error, this.problems] = ['editing', '', []];
    this.endWaiting();
  }

  /** Applies the reviewed change to the version of its plan. */
  apply(actor: string, reason: string): Promise<void> {
    return this.save({ ...this.requestFor(this.plan?.baseVersion ?? 0n), actor, reason });
  }

  /** Applies the change although the runs that it stops have not cleaned up. */
  async skipCleanup(): Promise<void> {
    if (!this.request) return;

    this.canSkipCleanup = false;
    if (this.phase === 'saving') this.request.acceptLoss = true;
    else await this.save({ ...this.request, acceptLoss: true });
  }

  /** Ends the repetitions of a change that waits for runs. Their stops stay in effect. */
  endWaiting(): void {
    [this.request, this.isWaitingForRuns, this.canSkipCleanup] = [undefined, false, false];
  }

  private async save(request: EditRequest): Promise<void> {
    [this.phase, this.error, this.request, this.canSkipCleanup] = ['saving', '', request, false];
    try {
      if (await this.stopsUnreviewedRun()) {
        this.phase = 'reviewing';
        this.error = 'Not saved: a run has started in the meantime. Read the review again.';
        return;
      }

      const { version, error, plan } = await this.sendUntilRunsHaveEnded(request);
      if (!error) {
        // The last request may succeed after the user has gone back.
        [this.phase, this.savedVersion] = ['saved', version];
        this.endWaiting();
      } else if (this.request !== request) {
        return;
      } else if (error.code === WOULD_LOSE) {
        [this.phase, this.error] = ['reviewing', `Not saved: ${error.message}.`];
        [this.isWaitingForRuns, this.canSkipCleanup] = [false, true];
      } else {
        [this.phase, this.error, this.problems] = ['editing', error.message, plan?.problems ?? []];
        this.endWaiting();
      }
    } catch (failure) {
      if (this.request !== request) return;
      this.endWaiting();

      const { code, message } = describeError(failure);
      if (code === CONFLICT) {
        await this.review(this.proposal);
        this.error ||= `Not saved: ${message}. Check the changes, and apply them again.`;
        return;
      }
      this.phase = 'reviewing';
      this.error = this.isUncertain
        ? `The site has not confirmed the change (${message}). It may have been applied. Applying it again is safe.`
        : `Not saved: ${message}`;
    }
  }

  /** The site waits for the runs during each request, so no pause is needed here. */
  private async sendUntilRunsHaveEnded(request: EditRequest) {
    for (;;) {
      const response = await this.retry(() => this.api.edit(request));
      if (response.error?.code !== RUN_STOPPING || this.request !== request) return response;
      [this.isWaitingForRuns, this.canSkipCleanup] = [true, !request.acceptLoss];
    }
  }

  /** Plans the change again. Returns whether it stops a run that the review has not named. */
  private async stopsUnreviewedRun(): Promise<boolean> {
    const reviewed = this.plan;
    // Only a change that interrupts a device can stop a run. An unconfirmed save must be repeated
    // as it was.
    if (!reviewed?.interruptions.length || this.isUncertain) return false;

    const request = { ...this.requestFor(reviewed.baseVersion), dryRun: true };
    const { plan } = await this.retry(() => this.api.edit(request));
    // A dry run without a response has changed nothing.
    this.isUncertain = false;
    if (!plan?.stoppedPrograms.some((name) => !reviewed.stoppedPrograms.includes(name)))
      return false;

    this.plan = plan;
    return true;
  }

  private async makePlan(): Promise<void> {
    const { table, version } = await this.fetch();
    if (this.original && (await this.takeOthersChanges(this.original, table, version))) return;
    const { plan, items, error } = await this.api.edit({
      ...this.requestFor(version),
      dryRun: true,
    });
    // The plan must describe the version in which the table was compared.
    if (plan && !error && plan.baseVersion !== version) return this.makePlan();
    const edits = 'edits' in this.proposal ? this.proposal.edits : [];
    const taken = error || !plan ? await this.findExisting(edits) : takenName(edits, plan.changes);
    this.items = items;
    [this.plan, this.lines, this.problems] = [
      plan,
      withNewParts(plan?.changes ?? [], edits),
      plan?.problems ?? [],
    ];
    if (taken)
      [this.error, this.problems] = [`The name ${taken} is taken. Choose another one.`, []];
    else if (error || !plan)
      this.error = this.problems.length > 0 ? '' : (error?.message ?? 'The site sent no plan.');
    else if (plan.changes.length === 0) this.error = 'Nothing has changed.';
  }

  /**
   * Returns the name of the first new item that the site already has. A refused plan does not show
   * that.
   */
  private async findExisting(edits: readonly Edit[]): Promise<string | undefined> {
    for (const { path, isNew } of edits)
      if (isNew && (await this.api.keys(path)).json) return path.at(-1);
    return undefined;
  }

  /**
   * Puts another user's changes of the table into the form, below this user's own. Returns whether
   * there were any.
   */
  private async takeOthersChanges(
    original: Table,
    active: Table | undefined,
    version: bigint,
  ): Promise<boolean> {
    if (!active) {
      this.error = `${await this.describeAuthors()} removed this while you were editing.`;
      return true;
    }
    // The tags of a device and the alarms of a tag have their own forms.
    const theirs = changedKeys(original, active).filter((key) => key !== 'alarms');
    if (theirs.length === 0) return false;

    const authors = await this.describeAuthors();
    this.originalVersion = version;
    const own = Object.fromEntries(
      changedKeys(original, this.draft).map((key) => [key, this.draft[key]]),
    );
    [this.original, this.draft] = [active, { ...active, ...own }];
    const values = theirs.map(
      (key) => `${labelOf(key)} is now ${textOf(key, active[key]) || 'not set'}`,
    );
    this.error = `${authors} changed this while you were editing: ${values.join('; ')}. Your changes are not saved. Review them again.`;
    return true;
  }

  /** Returns "bob has" or "bob and cleo have", for the users who have changed the table. */
  private async describeAuthors(): Promise<string> {
    const names = authorsOf(await this.api.versions(), this.originalVersion, this.path ?? []);
    return `${names.join(' and ') || 'Someone'} ${names.length > 1 ? 'have' : 'has'}`;
  }

  private async fetch(): Promise<{ table: Table | undefined; version: bigint }> {
    const { json, version } = await this.api.keys(this.path ?? ['site']);
    return { table: this.path && json ? (JSON.parse(json) as Table) : undefined, version };
  }

  private requestFor(baseVersion: bigint): EditRequest {
    return 'edits' in this.proposal
      ? { baseVersion, edits: this.proposal.edits.map(toWire) }
      : { baseVersion, ...this.proposal };
  }

  /** Repeats a call while no leader answers it, or while it fails with `code`. */
  private async retry<T>(call: () => Promise<T>, code?: string): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await call();
      } catch (failure) {
        this.isUncertain ||= this.phase === 'saving' && isUnanswered(failure);
        if (
          attempt === ATTEMPTS_MAX ||
          !(isUnanswered(failure) || describeError(failure).code === code)
        )
          throw failure;
        await new Promise<void>((resolve) => this.timer.after(RETRY_MS, resolve));
      }
    }
  }
}
