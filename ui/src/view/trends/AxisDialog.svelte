<!-- Chooses a trace's lane and side, and the scale and range of that axis. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { parseNumber } from '../../format/parse-number';
  import FormDialog from './FormDialog.svelte';
  import { rangeError, type TraceSettings } from './settings';
  import type { Lane } from './value-axis';

  interface Props {
    tag: string;
    lanes: readonly Lane[];
    onapply: (settings: TraceSettings) => void;
    onclose: () => void;
  }
  let { tag, lanes: liveLanes, onapply, onclose }: Props = $props();

  const lanes = untrack(() => liveLanes);
  const home = lanes.findIndex(({ traces }) => traces.some((each) => each.tag === tag));
  const trace = lanes[home]?.traces.find((each) => each.tag === tag);
  const axisAt = (lane: number, isRight: boolean) =>
    lanes[lane]?.axes.find((axis) => axis.isRight === isRight);

  let lane = $state(home);
  let isRight = $state(trace?.settings.isRight ?? false);
  let isLog = $state(false);
  let minText = $state('');
  let maxText = $state('');
  showAxis();

  /**
   * Shows the settings of the chosen axis. An axis without traces takes those of the trace's
   * current axis.
   */
  function showAxis() {
    const axis = axisAt(lane, isRight) ?? axisAt(home, trace?.settings.isRight ?? false);
    isLog = axis?.isLog ?? false;
    minText = `${axis?.range.min ?? ''}`;
    maxText = `${axis?.range.max ?? ''}`;
  }

  /** Suggests the right axis if the lane's left axis has another unit. */
  function onLaneChange() {
    isRight =
      lanes[lane]?.traces.some((other) => !other.settings.isRight && other.unit !== trace?.unit) ??
      false;
    showAxis();
  }

  const parse = (text: string) => (text.trim() === '' ? undefined : parseNumber(text).number);
  const range = $derived({ min: parse(minText), max: parse(maxText) });

  /** Leaves out the settings that a tag without `display` has anyway, to keep the URL short. */
  function apply() {
    const hasDefaults = [trace, ...(lanes[lane]?.traces ?? [])].some((each) => each?.display);
    const isFixed = (range.min ?? range.max) !== undefined;
    onapply({
      tag,
      lane: lane + 1,
      isRight,
      isLog: hasDefaults ? isLog : isLog || undefined,
      range: hasDefaults || isFixed ? range : undefined,
    });
  }
</script>

<FormDialog
  title="Axis of {trace?.displayName}"
  error={rangeError(range, isLog)}
  onapply={apply}
  {onclose}
>
  <label class="form-field">
    Lane
    <select bind:value={lane} onchange={onLaneChange}>
      {#each lanes as { traces }, i (i)}<option value={i}>
          {i + 1}: {traces.map(({ displayName }) => displayName).join(', ')}
        </option>{/each}
      <option value={lanes.length}>New lane</option>
    </select>
  </label>
  <div>
    <label class="form-field">
      Side
      <select bind:value={isRight} onchange={showAxis}>
        <option value={false}>Left</option><option value={true}>Right</option>
      </select>
    </label>
    <label class="form-field">
      Scale
      <select bind:value={isLog}>
        <option value={false}>Linear</option><option value={true}>Logarithmic</option>
      </select>
    </label>
    <label class="form-field">
      Minimum <input placeholder="automatic" autocomplete="off" bind:value={minText} />
    </label>
    <label class="form-field">
      Maximum <input placeholder="automatic" autocomplete="off" bind:value={maxText} />
    </label>
  </div>
</FormDialog>

<style>
  div {
    display: grid;
    grid-template-columns: repeat(2, minmax(0, 1fr));
    gap: 12px;
  }
</style>
