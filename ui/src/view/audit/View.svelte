<!--
  The audit log, newest first. It shows how far back it is loaded, and loads older entries on
  request.
-->
<script lang="ts" module>
  export const title = 'Audit';
  export const digit = 9;
  export const isSecondary = true;
</script>

<script lang="ts">
  import { memberOf } from '../../command/set';
  import { formatDay } from '../../format/time';
  import type { AuditEntry } from '../../gen/labkeeper/v1/audit_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import Check from '../parts/Check.svelte';
  import Filter from '../parts/Filter.svelte';
  import CsvFormat from '../parts/CsvFormat.svelte';
  import { save, saveCsv } from '../parts/save';
  import Table from '../parts/Table.svelte';
  import Tabs from '../parts/Tabs.svelte';
  import { firstBrokenEntry } from './chain';
  import { describeOperation, isBookkeepingCommand, readableTarget } from '../../data/audit-text';
  import { fitNames } from '../../data/columns';
  import { detailOf } from '../../data/from-audit';
  import { auditColumns } from './columns';
  import Entry from './Entry.svelte';
  import { isValueColumn, type Row, toCsv, toJsonl } from './export';
  import { filterOf, parse, print, type AuditTerms } from './filter';
  import { AuditLog } from './log.svelte';

  let { page }: { page: AppState } = $props();

  const HOUR = 3_600_000;
  const WINDOWS = [
    { name: '1h', text: '1 h', ms: HOUR },
    { name: '8h', text: '8 h', ms: 8 * HOUR },
    { name: '1d', text: '1 d', ms: 24 * HOUR },
    { name: '', text: 'All', ms: Infinity },
  ];
  /**
   * The window's edge moves in steps of this size, in ms, because each step filters all entries
   * again.
   */
  const STEP_MS = 10_000;

  // svelte-ignore state_referenced_locally (`page` never changes)
  const log = new AuditLog(page.client, page.timer, () =>
    page.site.isLive() ? page.log.batch : undefined,
  );
  $effect(() => {
    void page.log.batch;
    return log.newer.start();
  });

  const { filter, subject, window: span } = $derived(page.address.route);
  const terms = $derived(parse(filter));
  const entries = $derived(log.loaded.entries);
  const isPartial = $derived(log.loaded.partialFrom !== undefined);
  const brokenEntry = $derived(isPartial ? undefined : firstBrokenEntry(log.loaded));
  const nowMs = $derived(Math.ceil(page.site.ms / STEP_MS) * STEP_MS);
  const sinceMs = $derived(
    Math.max(0, nowMs - (WINDOWS.find(({ name }) => name === span)?.ms ?? Infinity)),
  );
  const matching = $derived(entries.filter(filterOf(terms, sinceMs)));
  let showsBookkeeping = $state(false);
  const ofLab = $derived(matching.filter((entry) => !isRoutine(entry)));
  const shown = $derived((showsBookkeeping ? matching : ofLab).toReversed());
  const chosen = $derived(entries.find(({ number }) => `${number}` === subject));
  /**
   * How each unsuccessful command ended, by its id. The entry that accepted it must not read as a
   * success.
   */
  const outcomes = $derived(
    new Map(
      entries
        .filter(({ action }) => action === 'outcome')
        .map(({ commandId, after }) => [commandId, after]),
    ),
  );
  const actors = $derived([...new Set(entries.map(({ actor }) => actor))].sort());
  const actions = $derived([...new Set(entries.map(({ action }) => action))].sort());

  const msOf = ({ timeUnixNs }: AuditEntry) => Number(timeUnixNs / 1_000_000n);
  const idOf = ({ number }: AuditEntry) => `${number}`;
  const updateFilter = (more: Partial<AuditTerms>) =>
    page.address.go({ filter: print({ ...terms, ...more }) });
  const choose = (id: string) => page.address.go({ subject: id });

  /** Checks whether an entry is an accepted command with which a program stores its own state. */
  function isRoutine({ action, target, actor, refused }: AuditEntry): boolean {
    return (
      action === 'setpoint' && !refused && isBookkeepingCommand(target, actor, page.config.site)
    );
  }

  /**
   * Returns the matching entries for export, oldest first, each with the preceding hash. They include
   * the bookkeeping, without which the chain cannot be checked.
   */
  function exportRows(): Row[] {
    const first = entries[0]?.number ?? 0n;
    const before = ({ number }: AuditEntry) =>
      entries[Number(number - first) - 1]?.hash ?? log.loaded.hashBefore;
    return matching.map((entry) => ({ entry, hashBefore: before(entry) }));
  }
</script>

{#snippet menu(
  label: string,
  none: string,
  all: readonly string[],
  value: string,
  onchoose: (value: string) => void,
)}
  <label>
    {label}
    <select aria-label={label} {value} onchange={(event) => onchoose(event.currentTarget.value)}>
      <option value="">{none}</option>
      {#each all as each (each)}<option>{each}</option>{/each}
    </select>
  </label>
{/snippet}

<div class={['work', { chosen }]}>
  <section class="card" aria-label="Audit">
    <Filter {page} id="audit-filter" placeholder="chiller   by:ann   is:refused" wraps>
      <span class="choices">
        {@render menu('Who', 'anyone', actors, terms.by, (by) => updateFilter({ by }))}
        {@render menu('What', 'anything', actions, terms.action, (action) =>
          updateFilter({ action }),
        )}
      </span>
      <Tabs
        label="Time"
        options={WINDOWS}
        chosen={span}
        onchoose={(name) => page.address.go({ window: name })}
      />
    </Filter>
    <div class="bar">
      <span class="quiet" data-testid="loaded">
        {#if entries[0]}{shown.length} of {entries.length} entries, {log.loaded.isComplete
            ? 'all retained,'
            : 'loaded'} back to {formatDay(msOf(entries[0]))}{/if}
      </span>
      {#if brokenEntry}
        <span class="error" role="alert" data-testid="chain">
          <b>The chain breaks at entry {brokenEntry.number}:</b> it or an earlier entry was changed. Save
          these entries, and compare them with an earlier export.
        </span>
        <button onclick={() => choose(idOf(brokenEntry))}>Show</button>
      {:else if isPartial}
        <span data-testid="chain">
          Only your own entries, and those for devices that you operate.
        </span>
      {:else if entries.at(-1)?.hash.length}
        <span
          data-testid="chain"
          title="This browser has hashed each loaded entry with the one before it"
        >
          ✓ Chain checked
        </span>
      {/if}
      {#if !log.loaded.isComplete && entries.length > 0}<button onclick={() => log.older.start()}>
          Load older
        </button>{/if}
      {#if log.older.error}<span class="error">Could not load older entries. Retrying.</span>{/if}
      {#if ofLab.length < matching.length}<Check
          text="Programs’ bookkeeping"
          checked={showsBookkeeping}
          onchange={(isOn) => (showsBookkeeping = isOn)}
        />{/if}
      <span class="gap"></span>
      {#if !isPartial}
        <button
          disabled={matching.length === 0}
          onclick={() => save('audit.jsonl', toJsonl(exportRows()))}
        >
          JSON lines
        </button>
        <CsvFormat {page} />
        <button
          disabled={matching.length === 0}
          onclick={() =>
            saveCsv('audit.csv', toCsv(exportRows()), page.operator.csvDialect, isValueColumn)}
        >
          CSV
        </button>{/if}
    </div>
    <Table
      label="Audit entries"
      columns={fitNames(
        auditColumns(),
        shown.map(({ action, target }) => `${action} ${target}`),
      )}
      rows={shown}
      {idOf}
      chosen={subject}
      onchoose={choose}
      onopen={() => {}}
    >
      {#snippet cells(entry)}
        {const member = $derived(memberOf(entry.reason))}
        {const place = $derived(readableTarget(entry.target, page.config.site))}
        {const target = $derived(
          place.startsWith(`${entry.action} `) ? place.slice(entry.action.length + 1) : place,
        )}
        {const { text, reason } = $derived(
          describeOperation({ ...entry, detail: detailOf(entry) }, page.config.site),
        )}
        <span role="rowheader" class="text" title="{entry.action} {place}">
          <b>{entry.action}</b>
          {target}
        </span>
        <span role="gridcell" class="quiet">{formatDay(msOf(entry))}</span>
        <span
          role="gridcell"
          class="who"
          title="{entry.actor}{entry.proof && `, authenticated by ${entry.proof}`}"
        >
          {entry.proof && '✓ '}{entry.actor}
        </span>
        <span role="gridcell" class="text" data-prose title={text}>
          {#if entry.refused}<b class="refused">
              Refused, {entry.refused}:
            </b>{:else if entry.action !== 'outcome' && outcomes.has(entry.commandId)}<b
              class="refused"
            >
              Outcome {outcomes.get(entry.commandId)}:
            </b>{/if}
          {#if member}<span class="chip">{member.position}</span>{/if}
          {text}{#if reason && !entry.detail.includes(reason)}<span class="quiet">
              : {reason}
            </span>{/if}
        </span>
      {/snippet}
      {#snippet none()}
        {#if entries.length > 0}No loaded entry matches. <button
            onclick={() => page.address.go({ filter: '', window: '' })}
          >
            Show all
          </button>
        {:else if log.newer.error}Could not load the audit log. Retrying.
        {:else if log.newer.data && page.replayMs !== undefined}No earlier entries are retained.
        {:else}{isPartial ? 'None.' : log.newer.data ? 'No entries yet.' : 'Loading …'}{/if}
      {/snippet}
    </Table>
  </section>
  {#if chosen}<aside aria-label="Selected entry">
      <Entry {page} entry={chosen} onclose={() => choose('')} />
    </aside>{/if}
</div>

<style>
  .work {
    flex: 1;
    min-height: 0;
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 10px;
  }
  .chosen {
    grid-template-columns: minmax(0, 1fr) 340px;
  }
  section {
    display: flex;
    flex-direction: column;
    min-height: 0;
    padding: 0;
  }
  .bar {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 6px 12px;
    padding: 6px 12px;
    border-bottom: 1px solid var(--line);
  }
  .choices {
    display: flex;
    gap: 12px;
  }
  .gap {
    flex: 1;
  }
  /* Long text is truncated. The opened entry shows all of it. */
  .text {
    contain: inline-size;
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .who {
    max-width: 12em;
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .refused {
    color: var(--p2);
  }
  .error {
    padding-left: 8px;
    border-left: 4px solid var(--p2);
  }
  @media (max-width: 1199px) {
    .chosen {
      grid-template: minmax(200px, 1fr) auto / minmax(0, 1fr);
    }
  }
  /* On a phone, the filter box replaces the menus, and the selected entry replaces the list. */
  @media (max-width: 699px) {
    .chosen {
      grid-template: auto / minmax(0, 1fr);
    }
    .chosen section {
      display: none;
    }
    .choices,
    .gap,
    .gap ~ :global(*) {
      display: none;
    }
  }
</style>
