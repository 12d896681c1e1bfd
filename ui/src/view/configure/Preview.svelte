<!--
  The live result of an expression that is not saved yet. The site plans the edits again and again,
  and applies nothing.
-->
<script lang="ts">
  import { formatUnit } from '../../format/number';
  import { Query } from '../../state/query.svelte';
  import type { Editing } from './context';
  import { type Edit, toWire } from './edits';
  import { labelOf } from './schema';

  let { editing, edits, tag }: { editing: Editing; edits: readonly Edit[]; tag: string } = $props();

  /**
   * The pause in typing after which the expression is sent, and the interval of the repetitions, in
   * ms.
   */
  const TYPING_MS = 300;
  const EVERY_MS = 1_000;

  const query = $derived.by(() => {
    const request = { edits: edits.map(toWire), dryRun: true };
    const { api, page } = editing;
    const plan = async () =>
      (await api.edit({ ...request, baseVersion: (await api.keys(['site'])).version })).plan;
    return new Query(plan, page.timer, EVERY_MS);
  });
  $effect(() => {
    const { start } = query;
    let stop = editing.page.timer.after(TYPING_MS, () => (stop = start()));
    return () => stop();
  });

  const plan = $derived(query.error ? undefined : query.data);
  const formula = $derived(plan?.formulas.find((formula) => formula.tag === tag));
</script>

<div class="preview" data-testid="preview">
  <p class="caption">Result now</p>
  {#if formula?.value}
    <p>
      <span class="big">{formula.value}</span> <span class="quiet">{formatUnit(formula.unit)}</span>
    </p>
  {/if}
  {#if formula?.note}<p class="quiet">{formula.value ? '' : 'No value yet: '}{formula.note}</p>{/if}
  {#each plan?.problems ?? [] as { isError, path, what, remedy }, i (i)}
    <p class={{ 'error-text': isError }}><b>{labelOf(path.at(-1) ?? '')}:</b> {what}; {remedy}.</p>
  {/each}
  {#if !plan}<p class="quiet">{query.error || 'Computing …'}</p>{/if}
</div>

<style>
  .preview {
    display: grid;
    align-content: start;
    gap: 4px;
    min-height: 78px;
    padding: 10px 12px;
    border-radius: var(--radius-small);
    background: var(--bg);
    overflow-wrap: anywhere;
  }
  .big {
    font-size: 26px;
    line-height: 32px;
  }
</style>
