<!--
  The frame of every form: its fields, the review of the plan, and the result. Enter never saves.
-->
<script lang="ts">
  import { type Snippet, tick } from 'svelte';
  import { readable } from '../../data/audit-text';
  import { formatUnit } from '../../format/number';
  import Icon from '../parts/Icon.svelte';
  import Link from '../parts/Link.svelte';
  import type { Route } from '../route';
  import ReasonFields from '../setpoint/ReasonFields.svelte';
  import type { Proposal, SiteChange } from './change.svelte';
  import Changes from './Changes.svelte';
  import Consequences from './Consequences.svelte';
  import type { Editing } from './context';
  import { changedKeys } from './edits';
  import LeaveGuard from './LeaveGuard.svelte';
  import { pathInForm, textsOf } from './texts';

  interface Props {
    editing: Editing;
    change: SiteChange;
    title: string;
    subtitle?: string;
    /** Returns the change that the form describes. */
    propose: () => Proposal;
    /** The path of the item, if the form can remove it. */
    removable?: readonly string[] | undefined;
    /** Where Cancel leads. */
    back: Partial<Route>;
    /** The link that is offered after the save. */
    next: { text: string; to: Partial<Route> };
    children?: Snippet;
    /** Live data, which is shown beside the fields. */
    aside?: Snippet | undefined;
    /** Whether the aside is part of the change, so that it is locked during the review. */
    asideHasFields?: boolean;
  }
  let {
    editing,
    change,
    title,
    subtitle = '',
    propose,
    removable,
    back,
    next,
    children,
    aside,
    asideHasFields = false,
  }: Props = $props();

  const { page, denial } = $derived(editing);
  const { phase, plan } = $derived(change);
  let form = $state<HTMLElement>();
  let footer = $state<HTMLElement>();
  let reasonFields = $state<ReasonFields>();
  let reason = $state('');
  let isRemoval = $state(false);
  /** The draft does not have a new item's name, the picked tags, or a text that is not valid. */
  let hasInput = $state(false);
  const isEdited = $derived(
    hasInput ||
      (change.original !== undefined && changedKeys(change.original, change.draft).length > 0),
  );

  // A change must not be applied long after its user has left the form.
  $effect(() => () => change.endWaiting());

  /** The problems of all fields. They are listed from the first click on Review. */
  let fieldProblems = $state<string[]>();
  const invalidFields = () => [...(form?.querySelectorAll<HTMLElement>('[data-problem]') ?? [])];

  function listFieldProblems() {
    fieldProblems = invalidFields().map(({ dataset }) => dataset['problem'] ?? '');
  }

  async function refreshFieldProblems() {
    await tick();
    if (fieldProblems) listFieldProblems();
  }

  async function review() {
    listFieldProblems();
    const invalid = invalidFields();
    if (invalid.length === 0) return reviewProposal(propose(), false);

    [change.error, change.problems] = ['', []];
    for (const field of invalid) field.closest('details')?.setAttribute('open', '');
    invalid[0]?.focus();
  }

  async function reviewProposal(proposal: Proposal, removes: boolean) {
    isRemoval = removes;
    fieldProblems = undefined;
    await change.review(proposal);
    await showFooter();
  }

  async function apply() {
    reasonFields?.saveName();
    await change.apply(page.operator.actor, reason.trim());
    await showFooter();
  }

  /** The button that had the focus is gone, so the focus moves to the step that has replaced it. */
  async function showFooter() {
    await tick();
    (footer?.querySelector('input') ?? footer)?.focus();
    footer?.scrollIntoView({ block: 'nearest' });
  }
</script>

{#if isEdited && phase !== 'saved'}<LeaveGuard address={page.address} />{/if}
<!-- svelte-ignore a11y_click_events_have_key_events, a11y_no_static_element_interactions (the clicks bubble up from the buttons) -->
<div
  class={['form', { split: aside }]}
  data-unsaved={phase !== 'saved'}
  data-checked={fieldProblems !== undefined}
  oninput={() => {
    hasInput = true;
    void refreshFieldProblems();
  }}
  onchange={refreshFieldProblems}
  onclick={refreshFieldProblems}
  bind:this={form}
>
  <header>
    <h2 class="page-title">{title}</h2>
    {#if subtitle}<p class="quiet">{subtitle}</p>{/if}
  </header>
  {#if children}
    <fieldset class="card" aria-label={title} disabled={phase !== 'editing' || denial !== ''}>
      {@render children()}
    </fieldset>
  {/if}
  {#if aside}<fieldset
      class="card aside"
      aria-label="Live data"
      disabled={asideHasFields && phase !== 'editing'}
    >
      {@render aside()}
    </fieldset>{/if}

  <section
    class={{ card: phase !== 'editing' && phase !== 'planning' }}
    aria-label="Review"
    tabindex="-1"
    bind:this={footer}
  >
    {#if phase === 'saved'}
      <h3 role="status"><Icon name="check" /> Saved as version {change.savedVersion}</h3>
    {:else if phase === 'reviewing' || phase === 'saving'}
      <h3>Apply to the site?</h3>
    {/if}
    {#if plan && phase !== 'editing' && phase !== 'planning'}<Changes
        lines={change.lines}
        items={change.items}
      />{/if}
    {#if phase === 'reviewing' || phase === 'saving'}
      {#each plan?.formulas ?? [] as { tag, value, unit, note } (tag)}
        <p class="quiet">
          {tag}
          {value ? `would now be ${value} ${formatUnit(unit)}` : 'has no value yet'}{note &&
            ` (${note})`}
        </p>
      {/each}
      {#each plan?.interruptions ?? [] as { device, description } (device)}
        <p class="warning">
          <Icon name="warning" /><span>Interrupts {device}: {readable(description)}.</span>
        </p>
      {/each}
      <Consequences {page} {change} />
    {/if}
    {#if phase !== 'saved'}
      <div class="problems" role="alert">
        {#each fieldProblems ?? [] as problem, i (i)}
          <p class="error-text"><Icon name="warning" /><span>{problem}</span></p>
        {/each}
        {#each change.problems as { isError, path, what, remedy }, i (i)}
          <p class={isError ? 'error-text' : 'warning'} title={path.join('.')}>
            <Icon name="warning" /><span>
              <b>{textsOf(pathInForm(path))[0]}:</b>
              {`${what}; ${remedy}`.replaceAll('`', '')}.
            </span>
          </p>
        {/each}
        {#if change.error}<p class="error-text">
            <Icon name="warning" /><span>{change.error}</span>
          </p>{/if}
      </div>
    {/if}

    {#if phase === 'saved'}
      <div class="toolbar">
        <Link {page} to={isRemoval ? back : next.to} class="button primary">
          {isRemoval ? 'Done' : next.text}
        </Link>
        <Link
          {page}
          to={{ tab: 'versions', subject: String(change.savedVersion - 1n) }}
          class="button"
        >
          <Icon name="undo" /> Undo
        </Link>
      </div>
    {:else if phase === 'reviewing' || phase === 'saving'}
      <fieldset class="reason" disabled={phase === 'saving'}>
        <ReasonFields
          {page}
          {reason}
          onreason={(text) => (reason = text)}
          bind:this={reasonFields}
        />
      </fieldset>
      <div class="toolbar">
        <button class="primary" disabled={phase === 'saving'} onclick={apply}>
          {phase === 'saving'
            ? 'Saving …'
            : plan?.stoppedPrograms.length
              ? 'Stop and apply'
              : 'Apply'}
        </button>
        <button
          disabled={phase === 'saving' && !change.isWaitingForRuns}
          onclick={() => change.back()}
        >
          Back
        </button>
      </div>
    {:else}
      {#if denial}<p class="quiet">{denial}</p>{/if}
      <div class="toolbar">
        <button class="primary" disabled={phase === 'planning' || denial !== ''} onclick={review}>
          Review
        </button>
        <Link {page} to={back} class="button">Cancel</Link>
        {#if phase === 'planning'}<span class="quiet">Checking …</span>{/if}
        {#if removable && !denial}
          <button
            class="ghost push"
            disabled={phase === 'planning'}
            onclick={() => reviewProposal({ edits: [{ path: removable, value: undefined }] }, true)}
          >
            <Icon name="trash" /> Remove
          </button>
        {/if}
      </div>
    {/if}
  </section>
</div>

<style>
  .form {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    align-items: start;
    gap: var(--gap);
    max-width: 760px;
  }
  @media (min-width: 1100px) {
    .split {
      grid-template: auto auto 1fr / minmax(0, 520px) minmax(0, 1fr);
      max-width: 1280px;
    }
    .split > * {
      grid-column: 1;
    }
    .split > header {
      grid-column: 1 / -1;
    }
    .split > .aside {
      grid-area: 2 / 2 / 4;
    }
  }
  header p {
    overflow-wrap: anywhere;
  }
  fieldset,
  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 10px;
    min-width: 0;
    margin: 0;
    outline: none;
  }
  .card {
    padding: 14px 16px;
  }
  section.card {
    border-color: var(--ink2);
  }
  h3 {
    display: flex;
    align-items: center;
    gap: 6px;
    font-size: 15px;
  }
  .reason {
    grid-template-columns: max-content minmax(0, 1fr);
    align-items: center;
    padding: 0;
    border: 0;
  }
  .problems {
    display: grid;
    gap: 6px;
  }
  .problems:not(:has(p)) {
    position: absolute;
  }
  .warning,
  .error-text {
    display: grid;
    grid-template-columns: 22px minmax(0, 1fr);
    overflow-wrap: anywhere;
  }
  :is(.warning, .error-text) > :global(svg) {
    margin-top: 2px;
  }
  .warning > :global(svg) {
    color: var(--p2);
  }
</style>
