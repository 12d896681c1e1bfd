<!-- The settings of a trend card: its traces with their axes, and its period. -->
<script lang="ts">
  import { formatDuration } from '../../../format/time';
  import type { Card, Trace } from '../../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../../state/page.svelte';
  import Check from '../../parts/Check.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import TagPicker from '../../parts/TagPicker.svelte';
  import { TRACES_MAX } from '../../trends/lanes';
  import { settingsOfCard } from '../../trends/settings';
  import { WINDOWS } from '../../windows';
  import { canPlot, newTrace } from '../cards';
  import TagChip from './TagChip.svelte';

  let {
    page,
    card,
    onchange,
  }: { page: AppState; card: Card; onchange: (change: Partial<Card>) => void } = $props();

  const LANES = [1, 2, 3, 4];

  const { traces, windowS } = $derived(card);
  const canAdd = (tag: string) =>
    canPlot(page.config.tagOf(tag)) && !traces.some((trace) => trace.tag === tag);
  const add = (tag: string) =>
    onchange({ traces: [...traces, newTrace(tag, page.config.tagOf(tag))] });
  const update = (at: number, change: object) =>
    onchange({
      traces: traces.map((trace, i): Trace => (i === at ? { ...trace, ...change } : trace)),
    });
  const isLog = (trace: Trace) =>
    settingsOfCard(trace).isLog ?? page.config.tagOf(trace.tag)?.display?.log ?? false;

  /**
   * A trace without a lane or range follows its tag's `display.log`. It needs a lane of its own to
   * be linear in spite of that.
   */
  function setLog(trace: Trace, at: number, log: boolean) {
    let { lane } = trace;
    if (isLog({ ...trace, log }) !== log)
      while (lane === 0 || traces.some((other) => other.lane === lane)) lane += 1;
    update(at, { log, lane });
  }
</script>

{#if traces.length < TRACES_MAX}<TagPicker {page} label="Add a tag" filter={canAdd} onpick={add} />
{:else}<p class="quiet">A trend has at most {TRACES_MAX} tags.</p>{/if}
{#each traces as trace, at (`${at} ${trace.tag}`)}
  <TagChip {page} tag={trace.tag} onremove={() => onchange({ traces: traces.toSpliced(at, 1) })}>
    <details>
      <summary class="quiet small">Axis and lane</summary>
      <div class="axis">
        {#each [['min', 'Minimum'], ['max', 'Maximum']] as const as [end, label] (end)}
          <NumberField
            {label}
            placeholder="automatic"
            value={trace[end]}
            onchange={(value) => update(at, { [end]: value })}
          />
        {/each}
        <label class="form-field">
          Lane
          <select
            value={trace.lane}
            onchange={(event) => update(at, { lane: Number(event.currentTarget.value) })}
          >
            {#each new Set([0, ...LANES, trace.lane]) as lane (lane)}<option value={lane}>
                {lane || 'By unit'}
              </option>{/each}
          </select>
        </label>
        <Check
          text="Right axis"
          checked={trace.right}
          onchange={(right) => update(at, { right })}
        />
      </div>
    </details>
    <span class="log">
      <Check text="Log scale" checked={isLog(trace)} onchange={(log) => setLog(trace, at, log)} />
    </span>
  </TagChip>
{/each}
<label class="form-field">
  Period
  <select
    value={windowS}
    onchange={(event) => onchange({ windowS: Number(event.currentTarget.value) })}
  >
    {#each WINDOWS as { name, ms } (name)}<option value={ms / 1_000}>{name}</option>{/each}
    {#if !WINDOWS.some(({ ms }) => ms === windowS * 1_000)}<option value={windowS}>
        {formatDuration(windowS * 1_000)}
      </option>{/if}
  </select>
</label>

<style>
  details,
  .log {
    grid-area: 2 / 1 / 3 / 3;
    padding-right: 6px;
  }
  .log {
    place-self: start end;
  }
  summary {
    width: fit-content;
    line-height: 24px;
    cursor: pointer;
  }
  .axis {
    display: grid;
    grid-template-columns: repeat(2, minmax(0, 1fr));
    align-items: end;
    gap: 6px;
    padding-bottom: 6px;
  }
</style>
