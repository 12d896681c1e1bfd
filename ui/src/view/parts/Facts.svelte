<!-- A list of names with their values, such as parameters or a result. -->
<script lang="ts">
  let { label, rows }: { label: string; rows: readonly (readonly [name: string, text: string])[] } =
    $props();
</script>

{#if rows.length > 0}
  <div role="group" aria-label={label}>
    <dl>
      {#each rows as [name, text], index (index)}
        <dt>{name}</dt>
        <dd>{text}</dd>
      {/each}
    </dl>
  </div>
{/if}

<style>
  dl {
    display: grid;
    grid-template-columns: fit-content(60%) minmax(0, 1fr);
    gap: 2px 16px;
    overflow-wrap: anywhere;
  }
  dt {
    color: var(--ink2);
  }
</style>
