<!-- Chooses how CSV files are saved. The choice applies to every page, and is remembered. -->
<script lang="ts">
  import { type CsvDialect, csvDialects } from '../../format/csv-dialect';
  import type { AppState } from '../../state/page.svelte';

  let { page }: { page: AppState } = $props();
</script>

<select
  aria-label="File format"
  title="How a CSV file is saved"
  value={page.operator.csvDialect}
  onchange={(event) => page.operator.setCsvDialect(event.currentTarget.value as CsvDialect)}
>
  {#each csvDialects(navigator.language) as { name, text } (name)}
    <option value={name}>{text}</option>
  {/each}
</select>

<style>
  select {
    max-width: 15em;
    field-sizing: content;
  }
</style>
