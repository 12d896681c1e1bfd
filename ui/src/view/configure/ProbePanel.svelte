<!-- Shows the live values of a device, and lets the user pick them as tags. -->
<script lang="ts">
  import { formatUnit } from '../../format/number';
  import Check from '../parts/Check.svelte';
  import PickedTag from './PickedTag.svelte';
  import {
    describeReading,
    formatReading,
    likelyReadings,
    type Probe,
    type Source,
  } from './probe.svelte';
  import { numberInManuals, parseRanges, type Ranges } from './registers';
  import type { Schema, Table } from './schema';

  interface Props {
    probe: Probe;
    device: Table;
    /** The label of the query, an example, and an explanation. */
    prompt: readonly [label: string, example: string, hint: string];
    tagSchema: Schema;
    takenNames: readonly string[];
    canProbe: boolean;
  }
  let { probe, device, prompt, tagSchema, takenNames, canProbe }: Props = $props();

  /** The most rows that are rendered besides the picked ones. The user can narrow the query. */
  const ROWS_MAX = 100;

  const id = $props.id();
  let query = $state('');
  const shown = $derived(probe.sources.filter(({ pick }, index) => pick || index < ROWS_MAX));
  const notes = $derived(probe.error ? [] : (probe.response?.notes ?? []));
  const driver = $derived(String(device['driver']));
  const isModbus = $derived(driver.startsWith('modbus'));
  const parsed: Ranges = $derived(isModbus ? parseRanges(query) : { queries: [query] });
  const isReady = $derived(canProbe && !parsed.problem);
  const start = () => isReady && probe.start(device, ...parsed.queries);
  const otherNames = (source: Source) => [
    ...takenNames,
    ...probe.sources.flatMap((other) => (other !== source && other.pick?.name) || []),
  ];
  const onkeydown = ({ key, repeat }: KeyboardEvent) => key === 'Enter' && !repeat && start();

  /** The factor between the suggestion's value and that of the picked tag. */
  function factorOf({ pick, chosen }: Source): number {
    return pick
      ? Number(pick.keys['scale'] ?? 1) / Number((JSON.parse(chosen) as Table)['scale'] ?? 1)
      : 1;
  }
</script>

<div class="query">
  <label for={id}><b>{prompt[0]}</b></label>
  <input
    {id}
    bind:value={query}
    {onkeydown}
    placeholder={prompt[1]}
    aria-invalid={parsed.problem !== undefined}
    aria-describedby="{id}-hint"
    autocomplete="off"
    spellcheck="false"
  />
  <button class={{ primary: probe.sources.length === 0 }} disabled={!isReady} onclick={start}>
    Probe
  </button>
  <p id="{id}-hint" class="small {parsed.problem ? 'error-text' : 'quiet'}">
    {parsed.problem ?? parsed.note ?? prompt[2]}
    {#if device['address'] === undefined}<br />Enter the address first.{/if}
  </p>
</div>
<div role="status">
  {#if probe.error}<p class="error-text">{probe.error}</p>
  {:else if probe.response && probe.sources.some(({ isFresh }) => isFresh)}
    <p class="quiet">
      {probe.isRunning ? 'Live values' : 'Values'} from {probe.response.node}. Tick the ones to add.
      {#if probe.response.configuredAs}The site already controls this address as {probe.response
          .configuredAs}.{/if}
    </p>
  {:else if probe.isRunning}<p class="quiet">Waiting for values …</p>{/if}
</div>
{#each notes as note, i (i)}<p class="quiet small note">{note}</p>{/each}
{#if shown.length > 0}
  <ul aria-label="Values of the device">
    {#each shown as source (source.name)}
      {const reading = $derived(source.readings.find(({ json }) => json === source.chosen))}
      {const number = $derived(isModbus ? numberInManuals(source.name) : undefined)}
      <li aria-label={source.name} class={{ picked: source.pick }}>
        <Check
          text={number ? `${source.name} (${number})` : source.name}
          checked={source.pick !== undefined}
          onchange={() => probe.toggle(source, takenNames)}
        />
        {#if source.readings.length > 1}
          {const problem = $derived(
            source.pick && !source.chosen ? `Choose how ${source.name} is read.` : undefined,
          )}
          <select
            aria-label="Read {source.name} as"
            aria-invalid={problem !== undefined}
            data-problem={problem}
            bind:value={() => source.chosen, (json) => probe.choose(source, json, takenNames)}
          >
            {#if !source.chosen}<option value="" disabled>Choose the value …</option>{/if}
            {#each source.readings as option (option.json)}
              <option value={option.json}>
                {describeReading(option)}{option === reading ? '' : `: ${formatReading(option)}`}
              </option>
            {/each}
          </select>
        {:else}<span class="quiet">{reading && describeReading(reading)}</span>{/if}
        <span
          class={['reading', { quiet: !source.isFresh || !reading || reading.problem }]}
          title={reading?.problem}
        >
          {#if source.chosen}
            {reading ? formatReading(reading, factorOf(source)) : 'no value'}
            {formatUnit(String(source.pick?.keys['unit'] ?? ''))}
          {:else}{[...new Set(likelyReadings(source).map((likely) => formatReading(likely)))].join(
              ' or ',
            )}{/if}
          {#if !source.isFresh}(earlier){:else if reading?.value && reading.problem}(uncertain){/if}
        </span>
        {#if source.pick}
          <div class="keys">
            <PickedTag
              {source}
              {driver}
              schema={tagSchema}
              otherNames={otherNames(source)}
              onchange={(pick) => (source.pick = pick)}
            />
          </div>
        {/if}
      </li>
    {/each}
  </ul>
  {#if probe.sources.length > shown.length}<p class="quiet">
      {probe.sources.length - shown.length} more. Narrow the query.
    </p>{/if}
{/if}

<style>
  .query {
    display: grid;
    grid-template-columns: minmax(0, 1fr) auto;
    gap: 2px 8px;
  }
  .query > :is(label, p) {
    grid-column: 1 / -1;
  }
  .note,
  .error-text,
  li {
    overflow-wrap: anywhere;
  }
  .error-text {
    white-space: pre-line;
  }
  [role='status']:not(:has(p)) {
    position: absolute;
  }
  li {
    display: grid;
    grid-template-columns: minmax(0, 1fr) minmax(0, 190px) minmax(0, 1fr);
    align-items: center;
    gap: 4px 12px;
    padding: 4px 8px;
    border-top: 1px solid var(--line);
  }
  [aria-invalid='true'] {
    border-color: var(--p1);
  }
  .picked {
    background: var(--bg);
  }
  .reading {
    font-weight: 600;
    text-align: right;
  }
  .keys {
    --field-width: 150px;
    grid-column: 1 / -1;
    display: grid;
    gap: 8px;
    padding-bottom: 4px;
  }
  @media (max-width: 699px) {
    li {
      grid-template-columns: minmax(0, 1.2fr) minmax(0, 0.8fr) minmax(0, 1fr);
      gap: 4px 6px;
      padding-inline: 0;
    }
  }
</style>
