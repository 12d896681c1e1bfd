<!--
  The body of a screen's notes card: the pinned and the latest notes about some tags or devices, or
  about anything.
-->
<script lang="ts">
  import { watchLogbook } from '../../state/notes.svelte';
  import type { AppState } from '../../state/page.svelte';
  import Empty from '../parts/Empty.svelte';
  import Link from '../parts/Link.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import AddNote from './AddNote.svelte';
  import { subjectsOf } from './entries';
  import Entry from './Entry.svelte';

  interface Props {
    page: AppState;
    about: readonly string[];
    /** The number of latest notes. By default, they take about the height of a trend card. */
    latestMax?: number;
  }
  let { page, about, latestMax = 5 }: Props = $props();

  /** The most tags and devices that a new note can name. */
  const SUBJECTS_MAX = 16;

  const subjects = $derived(subjectsOf(about));
  // svelte-ignore state_referenced_locally (`page` never changes)
  const latest = watchLogbook(page, () => ({
    kinds: 'note',
    about: subjects,
    to: page.replayMs,
    limit: latestMax,
  }));
  // svelte-ignore state_referenced_locally
  const pinned = watchLogbook(page, () =>
    page.replayMs === undefined ? { pinned: true, about: subjects } : undefined,
  );
  const first = $derived(pinned.data?.entries ?? []);
</script>

{#if page.access.isRemote}
  <Empty icon="note" title="Notes are not shown in the read-only view" />
{:else}
  <QueryResult query={latest} subject="The list of notes">
    {#snippet children({ entries })}
      {const notes = $derived([
        ...first,
        ...entries.filter((entry) => !first.some(({ number }) => number === entry.number)),
      ])}
      {#if notes.length === 0}<Empty icon="note" title="No notes yet" />
      {:else}
        <ul>
          {#each notes as entry (entry.number)}<Entry {page} {entry} isBrief />{/each}
        </ul>
      {/if}
    {/snippet}
  </QueryResult>
  <div class="toolbar">
    <AddNote {page} about={subjects.filter((path) => path.includes('/')).slice(0, SUBJECTS_MAX)} />
    <span class="push">
      <Link {page} to={{ page: 'logbook', subject: subjects.join(',') }}>Open in Logbook</Link>
    </span>
  </div>
{/if}
