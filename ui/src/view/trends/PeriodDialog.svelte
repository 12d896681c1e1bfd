<!-- Asks for the start and the end of the plot. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import type { Span } from '../../data/series';
  import TimeField from '../parts/TimeField.svelte';
  import FormDialog from './FormDialog.svelte';
  import { LENGTH_MS_MAX } from './period';

  let {
    span,
    nowMs,
    onapply,
    onclose,
  }: { span: Span; nowMs: number; onapply: (span: Span) => void; onclose: () => void } = $props();

  const id = $props.id();
  const toSecond = (time: number) => Math.floor(time / 1_000) * 1_000;
  let from = $state<number | undefined>(untrack(() => toSecond(span.from)));
  let to = $state<number | undefined>(untrack(() => toSecond(span.to)));

  const chosen = $derived({ from: from ?? NaN, to: Math.min(to ?? NaN, toSecond(nowMs)) });
  const error = $derived.by(() => {
    if (from === undefined || to === undefined) return 'Enter both times.';
    if (from >= to) return 'The start must be before the end.';
    if (from >= chosen.to) return 'The start must be in the past.';
    return chosen.to - from > LENGTH_MS_MAX || from < 0
      ? 'A plot shows at most ten years, and starts after 1970.'
      : '';
  });
</script>

<FormDialog title="Period" {error} onapply={() => onapply(chosen)} {onclose}>
  <div class="form-field">
    <label for="{id}-from">From</label>
    <TimeField id="{id}-from" label="From" value={from} onchange={(time) => (from = time)} />
  </div>
  <div class="form-field">
    <label for="{id}-to">To</label>
    <TimeField id="{id}-to" label="To" value={to} onchange={(time) => (to = time)} />
  </div>
</FormDialog>
