<!-- Writes a note at the cursor, about the plotted tags and with a link to the plot. -->
<script lang="ts">
  import type { Span } from '../../data/series';
  import { formatClock } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import AddNote from '../logbook/AddNote.svelte';
  import { addressOf, START } from '../route';
  import { zoomRoute } from './period';
  import { parseTraces } from './settings';

  /**
   * `subject` has the traces as in a URL. Without `atMs`, the note gets the time at which it is
   * saved.
   */
  let {
    page,
    subject,
    span,
    atMs,
  }: { page: AppState; subject: string; span: Span; atMs: number | undefined } = $props();

  const shown = $derived(
    parseTraces(subject).flatMap(({ tag, isHidden }) => (isHidden ? [] : tag)),
  );
  const about = $derived(
    shown.filter((tag) => page.config.tagOf(tag) && !page.access.denial('AddNote', tag)),
  );
</script>

<AddNote
  {page}
  {about}
  atMs={atMs && Math.round(atMs)}
  trend={addressOf({ ...START, subject, ...zoomRoute(span) })}
  label={atMs === undefined ? 'Add note' : `Add note at ${formatClock(atMs)}`}
/>
