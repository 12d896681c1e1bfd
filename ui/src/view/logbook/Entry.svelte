<!--
  One logbook entry: a note with its earlier versions, the reason of a command or a restore, a
  comment on an alarm, a trip, or a changed limit or parameter.
-->
<script lang="ts">
  import { ANYWHERE } from '../../access/permissions';
  import { describeOperation, isRunSwitch, readableTarget } from '../../data/audit-text';
  import { formatDate, formatMoment } from '../../format/time';
  import { describeForced } from '../../format/trip';
  import type { LogbookEntry } from '../../gen/labkeeper/v1/logbook_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Icon from '../parts/Icon.svelte';
  import type { IconName } from '../parts/icons';
  import Link from '../parts/Link.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import { formatUrlTime, routeOf } from '../route';
  import NoteDialog from './NoteDialog.svelte';
  import RestoreRows from './RestoreRows.svelte';

  interface Props {
    page: AppState;
    entry: LogbookEntry;
    /** All commands of the entry's restore, if it is one of them. */
    rows?: readonly LogbookEntry[] | undefined;
    isNew?: boolean;
    /** Omits the links, the buttons and the earlier versions. */
    isBrief?: boolean;
  }
  let { page, entry, rows, isNew = false, isBrief = false }: Props = $props();

  /** The trend that a tag's link opens shows an hour, with the entry in its middle. */
  const HALF_HOUR = 1_800_000;

  let isEditing = $state(false);

  const isNote = $derived(entry.kind === 'note');
  const about = $derived(entry.content?.about ?? []);
  const atMs = $derived(Number(entry.content?.atUnixMs ?? 0));
  const endMs = $derived(Number(entry.content?.endUnixMs ?? NaN));
  const on = $derived(about.length > 0 ? about : entry.author === page.access.name ? ANYWHERE : []);
  const canEdit = $derived(
    isNote && !isBrief && page.isOperable && !page.access.denial('EditNote', on),
  );
  /**
   * Only the parameters of the stored reference are used, so it cannot lead to another page or
   * site.
   */
  const trend = $derived(
    entry.content?.trend && routeOf(`${page.base}/trends?${entry.content.trend}`),
  );

  const { text: operation, reason } = $derived(
    describeOperation(
      { ...entry, actor: entry.author, target: about[0] ?? '', reason: entry.content?.text ?? '' },
      page.config.site,
    ),
  );
  const detail = $derived(
    entry.interlock
      ? describeForced(about[0] ?? '', entry.after, entry.interlock, page.config.site)
      : operation,
  );
  const isRun = $derived(!isNote && isRunSwitch(about[0] ?? '', page.config.site));
  /** What happened matters more than why, and these entries may have no reason. */
  const leadsWithDetail = $derived(
    !rows && (entry.kind === 'change' || isRun || !!entry.interlock),
  );

  const { icon, caption } = $derived.by((): { icon: IconName; caption: string } => {
    if (entry.pinned) return { icon: 'pin', caption: `Pinned note ${entry.number}` };
    if (isNote) return { icon: 'note', caption: `Note ${entry.number}` };
    if (entry.interlock) return { icon: 'warning', caption: 'Trip' };
    if (entry.kind === 'alarm') return { icon: 'alarm', caption: 'Alarm comment' };
    if (rows) return { icon: 'preset', caption: 'Restore' };
    if (isRun) return { icon: 'play', caption: 'Run' };
    if (entry.kind !== 'change') return { icon: 'command', caption: 'Command' };
    return { icon: 'edit', caption: entry.action === 'limit' ? 'Limit' : 'Parameter' };
  });

  /** The entries about a queued run name its program as "device/NAME". */
  function nameOf(path: string): string {
    if (entry.action === 'parameter') return path.replace(/^device\//, '');
    return isNote ? path : readableTarget(path, page.config.site);
  }

  function routeTo(path: string) {
    if (isRun || entry.action === 'parameter') return { page: 'runs' };
    if ((entry.kind === 'alarm' && !entry.interlock) || path.split('/').length > 3)
      return { page: 'alarms', subject: path };
    if (!page.config.tagOf(path))
      return (
        page.config.site?.devices[path.split('/')[1] ?? ''] && { page: 'devices', subject: path }
      );
    return {
      page: 'trends',
      subject: path,
      window: '1h',
      at: atMs + HALF_HOUR < page.site.ms ? formatUrlTime(atMs + HALF_HOUR) : '',
    };
  }

  const unpin = (id: string) =>
    page.notes.api.edit({ id, number: entry.number, pinned: false, actor: page.operator.actor });
</script>

<li data-kind={entry.kind}>
  <span class={['kind', { pinned: entry.pinned }]}>
    <Icon name={icon} />
  </span>
  <div class="body">
    <p class="meta small quiet">
      <b>{entry.author}</b>
      <span>
        {formatMoment(atMs, page.site.ms)}
        {#if endMs >= 0}to {formatMoment(endMs, atMs)}{entry.pinned && endMs < page.site.ms
            ? ' (ended)'
            : ''}{/if}
      </span>
      <span>{caption}</span>
      {#if isBrief}<span>{about.join(', ')}</span>{/if}
      {#if isNew}<b class="chip">New</b>{/if}
    </p>
    {#if leadsWithDetail}<p class="text">{detail}</p>{/if}
    {#if reason}<p class="text">{leadsWithDetail ? `Reason: ${reason}` : reason}</p>{/if}
    {#if rows}<RestoreRows {rows} />
    {:else if !isBrief}
      <p class="meta small quiet">
        {#each about as path (path)}
          {const to = $derived(routeTo(path))}
          {#if to}<Link {page} {to}>{nameOf(path)}</Link>{:else}<span>{nameOf(path)}</span>{/if}
        {/each}
        {#if trend}<Link {page} to={{ ...trend, page: 'trends', kiosk: '', past: '' }}>
            Open the trend
          </Link>{/if}
        {#if detail && !leadsWithDetail}<span>{detail}</span>{/if}
      </p>
      {#if entry.earlier.length > 0}
        <details class="small quiet">
          <summary>
            Edited by {entry.writtenBy}, {formatMoment(Number(entry.writtenUnixMs), page.site.ms)}
          </summary>
          {#each entry.earlier as version, index (index)}
            <p>
              Revision {index + 1} by {version.author}, {formatDate(Number(version.writtenUnixMs))}
            </p>
            <p class="text">{version.content?.text}</p>
          {/each}
        </details>
      {/if}
    {/if}
  </div>
  {#if canEdit}
    <div class="toolbar">
      {#if entry.pinned}
        <OperationButton
          {page}
          call="EditNote"
          {on}
          name="unpin {entry.number}"
          send={unpin}
          ondone={page.notes.refresh}
        >
          Unpin
        </OperationButton>
      {/if}
      <button
        class="ghost icon"
        aria-label="Edit note {entry.number}"
        title="Edit"
        onclick={() => (isEditing = true)}
      >
        <Icon name="edit" />
      </button>
    </div>
  {/if}
  {#if isEditing}<NoteDialog {page} note={entry} onclose={() => (isEditing = false)} />{/if}
</li>

<style>
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: flex-start;
    justify-content: flex-end;
    gap: 0 10px;
    padding: 8px 0;
    overflow-wrap: anywhere;
  }
  li:not(:first-child) {
    border-top: 1px solid var(--line);
  }
  .kind {
    display: flex;
    padding: 6px;
    border-radius: 50%;
    color: var(--ink2);
    background: var(--hover);
  }
  .pinned {
    color: var(--bg);
    background: var(--ink);
  }
  .body {
    flex: 1 1 110px;
    min-width: 0;
  }
  .meta {
    display: flex;
    flex-wrap: wrap;
    align-items: baseline;
    gap: 0 10px;
  }
  .meta :global(a),
  summary {
    line-height: 24px;
  }
  b,
  .text {
    color: var(--ink);
  }
  .text {
    white-space: pre-wrap;
  }
  summary {
    width: fit-content;
    cursor: pointer;
  }
  details p {
    padding-left: 10px;
    border-left: 2px solid var(--line);
  }
</style>
