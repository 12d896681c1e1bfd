<!--
  The part of a review that concerns other users: their changes that it replaces, and the wait for
  the runs that it stops.
-->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import { formatWhen, msOf } from '../alarms/describe';
  import Icon from '../parts/Icon.svelte';
  import type { SiteChange } from './change.svelte';
  import { replacedVersions } from './changed-values';

  let { page, change }: { page: AppState; change: SiteChange } = $props();

  /** The most items that one sentence names. The list of changes above has all of them. */
  const SUBJECTS_MAX = 5;

  const replaced = $derived(
    replacedVersions(change.plan?.replacedEdits ?? [], page.operator.actor),
  );
</script>

{#each replaced as { version, actor, timeUnixNs, subjects } (version)}
  <p data-testid="replaced">
    <Icon name="warning" />
    <span>
      This replaces a change by <b>{actor}</b> (version {version}, {formatWhen(
        msOf(timeUnixNs),
        page.site.ms,
      )}): {subjects.slice(0, SUBJECTS_MAX).join(', ')}{subjects.length > SUBJECTS_MAX
        ? ` and ${subjects.length - SUBJECTS_MAX} more`
        : ''}.
    </span>
  </p>
{/each}
{#if change.isWaitingForRuns}
  <p role="status">
    <Icon name="history" />
    <span>
      <b>Waiting for the cleanup.</b> If you go back or close this page, the run still stops, and the
      configuration stays as it is.
    </span>
  </p>
{/if}
{#if change.canSkipCleanup}
  <div>
    <button onclick={() => change.skipCleanup()}>Apply without the cleanup</button>
    <span class="quiet">The outputs then stay as they are.</span>
  </div>
{/if}

<style>
  p {
    display: grid;
    grid-template-columns: 22px minmax(0, 1fr);
    overflow-wrap: anywhere;
  }
  p > :global(svg) {
    margin-top: 2px;
    color: var(--p2);
  }
</style>
