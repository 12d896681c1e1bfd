// The steps of one change of the site configuration.
//
//   editing --review--> planning --valid--> reviewing --apply--> saving --> saved
//      ^                   |                    ^                  |
//      +---- problems -----+                    +-- other version -+   The plan is made again, and needs a new confirmation.

import { describeError } from '../../api/client';
import { Refusal } from '../../api/nodes';
import type { EditRequest, SiteEditApi } from '../../api/site-edit';
import type { PlanSiteResponse, SiteProblem } from '../../gen/labkeeper/v1/site_pb.js';
import type { Timer } from '../../state/query.svelte';
import { changedKeys, type Edit, takenName, toWire, withNewParts } from './edits';
import { labelOf, type Table, textOf } from './schema';

const CONFLICT = 'LAB2002';
/**
 * The pause between two attempts, in ms, and their number. Together they outlast several elections.
 */
const RETRY_MS = 500;
const ATTEMPTS_MAX = 30;

export type Proposal = { edits: readonly Edit[] } | { revertTo: bigint };
type Api = Pick<SiteEditApi, 'keys' | 'edit'>;

const isUnanswered = (failure: unknown) => !(failure instanceof Refusal) || failure.status >= 500;

export class SiteChange {
  phase = $state<'editing' | 'planning' | 'reviewing' | 'saving' | 'saved'>('editing');
  /** The table that the form edits, as the site had it and as the user has changed it. */
  original = $state.raw<Table>();
  draft = $state.raw<Table>({});
  plan = $state.raw<PlanSiteResponse>();
  /** The changes of the plan, as the review lists them. */
  lines = $state.raw<readonly string[]>([]);
  problems = $state.raw<readonly SiteProblem[]>([]);
  /** Why the last step has not succeeded. */
  error = $state('');
  /** The version that has the change. */
  savedVersion = $state(0n);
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
    const { table } = await this.fetch();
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
  }

  /** Applies the reviewed change to the version of its plan. */
  async apply(actor: string, reason: string): Promise<void> {
    const request = { ...this.request(this.plan?.baseVersion ?? 0n), actor, reason };
    [this.phase, this.error] = ['saving', ''];
    try {
      const { version, error, plan } = await this.retry(() => this.api.edit(request));
      if (error)
        [this.phase, this.error, this.problems] = ['editing', error.message, plan?.problems ?? []];
      else [this.phase, this.savedVersion] = ['saved', version];
    } catch (failure) {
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

  private async makePlan(): Promise<void> {
    const { table, version } = await this.fetch();
    if (this.original && this.takeOthersChanges(this.original, table)) return;
    const { plan, error } = await this.api.edit({ ...this.request(version), dryRun: true });
    // The plan must describe the version in which the table was compared.
    if (plan && !error && plan.baseVersion !== version) return this.makePlan();
    const edits = 'edits' in this.proposal ? this.proposal.edits : [];
    const taken = error || !plan ? await this.findExisting(edits) : takenName(edits, plan.changes);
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
  private takeOthersChanges(original: Table, active: Table | undefined): boolean {
    if (!active) {
      this.error = 'Someone has removed this while you were editing.';
      return true;
    }
    // The tags of a device and the alarms of a tag have their own forms.
    const theirs = changedKeys(original, active).filter((key) => key !== 'alarms');
    if (theirs.length === 0) return false;
    const own = Object.fromEntries(
      changedKeys(original, this.draft).map((key) => [key, this.draft[key]]),
    );
    [this.original, this.draft] = [active, { ...active, ...own }];
    const values = theirs.map(
      (key) => `${labelOf(key)} is now ${textOf(key, active[key]) || 'not set'}`,
    );
    this.error = `Someone has changed this while you were editing: ${values.join('; ')}. Your changes are not saved. Review them again.`;
    return true;
  }

  private async fetch(): Promise<{ table: Table | undefined; version: bigint }> {
    const { json, version } = await this.api.keys(this.path ?? ['site']);
    return { table: this.path && json ? (JSON.parse(json) as Table) : undefined, version };
  }

  private request(baseVersion: bigint): EditRequest {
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
