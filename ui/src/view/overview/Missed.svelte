<!--
  A one-line summary of the events since the user left, which expands to a list. Hidden if there
  were none.
-->
<script lang="ts">
  import { formatClock, formatDay } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import { DAY } from '../windows';
  import { missedEvents, summarizeMissed } from './missed';

  let { page }: { page: AppState } = $props();

  /** Maximum length of the list. The audit page has the rest. */
  const SHOWN_MAX = 50;

  let isOpen = $state(false);
  const { sinceMs } = $derived(page.absence);
  const missed = $derived(page.absence.missed?.data);
  const takeovers = $derived(
    (page.site.cluster?.takeovers ?? []).filter(
      ({ from, beganUnixMs }) => from !== '' && Number(beganUnixMs) > sinceMs,
    ),
  );
  const summary = $derived(missed ? summarizeMissed(missed, takeovers, page.config.site) : '');
  const formatTime = (ms: number) =>
    page.site.ms - ms < DAY ? formatClock(ms).slice(0, 5) : formatDay(ms);
</script>

{#if missed && summary}
  <section aria-label="Since you left">
    <p class="quiet small">
      Since you left at {formatTime(sinceMs)}: {missed.isTruncated ? 'at least ' : ''}{summary}.
      <button aria-expanded={isOpen} onclick={() => (isOpen = !isOpen)}>
        {isOpen ? 'Hide' : 'Show'}
      </button>
    </p>
    {#if isOpen}
      <ol class="card">
        {#each missedEvents(missed, takeovers, page.config.site).slice(0, SHOWN_MAX) as { ms, text, actor }, i (i)}
          <li>
            <time class="quiet">{formatTime(ms)}</time> <span>{text}</span>
            <span class="quiet">{actor}</span>
          </li>
        {/each}
      </ol>
    {/if}
  </section>
{/if}

<style>
  section {
    flex: none;
    margin: -3px 0;
    padding: 0 2px;
  }
  button {
    min-height: 20px;
    padding: 0 2px;
    border: 0;
    background: none;
    text-decoration: underline;
  }
  ol {
    max-height: 240px;
    margin: 4px 0;
    overflow-y: auto;
  }
  li {
    display: grid;
    grid-template-columns: 84px minmax(0, 1fr) auto;
    gap: 8px;
    overflow-wrap: anywhere;
  }
</style>
