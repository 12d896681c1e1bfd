<!--
  The standard deviation of a tag in a period. A node computes it from all samples, because the
  means of a curve would understate it.
-->
<script lang="ts">
  import { describeError } from '../../api/client';
  import { Refusal } from '../../api/nodes';
  import { formatNumber, formatUnit } from '../../format/number';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import { DAY } from '../windows';

  interface Props {
    page: AppState;
    tag: string;
    lengthMs: number;
    /** The end of the period (UTC, ms), or undefined if it is live. */
    until: number | undefined;
  }
  let { page, tag, lengthMs, until }: Props = $props();

  /**
   * The figure is computed again when a 60th of the period has passed, but at most this often, in
   * ms.
   */
  const EVERY_MS_MIN = 10_000;
  const DIGITS = 3;

  // These are separate derived values, so that the query is kept when the plot scrolls.
  const [path, length, end] = $derived([tag, lengthMs, until]);
  const key = $derived(`${path} ${length} ${end}`);
  /** A longer period can have millions of samples, so it is read only on request. */
  let requested = $state('');
  const isWanted = $derived(length <= DAY || requested === key);

  async function fetchFigure(): Promise<{ text: string; unit?: string; remark: string }> {
    const to = end ?? page.site.live();
    try {
      const runs = await page.client.getSummary(path, { from: to - length, to });
      const { summary, unit = '' } = runs[0] ?? {};
      if (runs.length > 1) return { text: '—', remark: 'the unit changed' };
      if (!summary) return { text: '—', remark: '' };
      const text =
        summary.standardDeviation === 0 ? '0' : formatNumber(summary.standardDeviation, DIGITS);
      return { text, unit: formatUnit(unit), remark: summary.hasRollups ? 'of hourly means' : '' };
    } catch (error) {
      if (!(error instanceof Refusal) || error.status >= 500) throw error;
      return { text: '—', remark: describeError(error).message };
    }
  }

  const query = $derived.by(() => {
    void key;
    return new Query(
      fetchFigure,
      page.timer,
      length <= DAY ? Math.max(EVERY_MS_MIN, length / 60) : undefined,
    );
  });
  $effect(() => (isWanted ? query.start() : undefined));
</script>

{#if !isWanted}<button class="small" onclick={() => (requested = key)}>Calculate</button>
{:else if query.error}<span class="quiet small" title={query.error}>Not loaded. Retrying.</span>
{:else if query.data}
  <span class="figure-text">
    <b>{query.data.text}</b> <span class="beside">{query.data.unit}</span>
  </span>
  <span class="quiet small">{query.data.remark}</span>
{:else}<span class="quiet small">Calculating …</span>{/if}

<style>
  button {
    min-height: 24px;
    padding-block: 0;
  }
  .figure-text {
    white-space: nowrap;
  }
</style>
