<!-- What users have done lately: their notes, runs and commands. -->
<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import NotesCard from '../logbook/NotesCard.svelte';
  import Panel from '../parts/Panel.svelte';
  import { phone } from '../parts/phone';
  import RecentCommands from '../setpoint/RecentCommands.svelte';
  import LastRuns from './LastRuns.svelte';

  let { page }: { page: AppState } = $props();

  /** The first feature level with a logbook. */
  const LOGBOOK_LEVEL = 4;
  /** The number of latest notes, which leaves room for the other lists. */
  const NOTES_MAX = 2;

  const hasLogbook = $derived((page.site.cluster?.level ?? 0) >= LOGBOOK_LEVEL);
  const hasCommands = $derived(
    page.commands.latest.some(({ tag }) => !page.config.isCheckpoint(tag)),
  );
</script>

<div>
  {#if hasLogbook}
    <Panel title="Last notes"><NotesCard {page} about={[]} latestMax={NOTES_MAX} /></Panel>
  {/if}
  {#if page.replayMs === undefined}<LastRuns {page} />{/if}
  {#if hasCommands && !phone.current}<div class="commands"><RecentCommands {page} /></div>{/if}
</div>

<style>
  div {
    display: flex;
    flex-direction: column;
    gap: 10px;
  }
  div > :global(section) {
    flex: none;
  }
  /* The list of commands takes at most the remaining height, and scrolls. */
  .commands {
    flex: 0 1 auto;
    min-height: 85px;
    max-height: 320px;
  }
  .commands > :global(section) {
    flex: 1;
  }
</style>
