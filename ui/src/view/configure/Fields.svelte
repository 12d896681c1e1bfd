<!--
  The fields of a table, generated from its schema. The usual keys come first, and the others are
  under "More settings".
-->
<script lang="ts">
  import type { ComponentProps, Snippet } from 'svelte';
  import type { SiteProblem } from '../../gen/labkeeper/v1/site_pb.js';
  import Field from './Field.svelte';
  import type { Schema, Table } from './schema';

  interface Props {
    schema: Schema;
    table: Table;
    onchange: (table: Table) => void;
    /**
     * The keys that are always shown, in this order. By default, all are. Required keys are added.
     */
    usual?: readonly string[];
    hidden?: readonly string[];
    /** Changes of single fields. */
    custom?: Record<
      string,
      | Pick<
          ComponentProps<typeof Field>,
          'label' | 'options' | 'placeholder' | 'units' | 'isObvious'
        >
      | undefined
    >;
    problems?: readonly SiteProblem[];
    /** Whether the whole table may be left empty. */
    isOptional?: boolean;
    /** Fields that come before the others. */
    children?: Snippet;
  }
  let {
    schema,
    table,
    onchange,
    usual,
    hidden = [],
    custom = {},
    problems = [],
    isOptional = false,
    children,
  }: Props = $props();

  const keys = $derived(
    (schema['x-order'] ?? Object.keys(schema.properties ?? {})).filter(
      (key) => !hidden.includes(key),
    ),
  );
  const required = $derived(isOptional ? [] : (schema.required ?? []));
  const first = $derived(
    [...new Set([...(usual ?? keys), ...required])].filter((key) => keys.includes(key)),
  );
  const others = $derived(keys.filter((key) => !first.includes(key)));
  let wasOpened = $state(false);
</script>

{#snippet field(name: string)}
  <Field
    {name}
    schema={schema.properties?.[name] ?? {}}
    value={table[name]}
    onchange={(value) => onchange({ ...table, [name]: value })}
    isRequired={required.includes(name)}
    isRefused={problems.some(({ isError, path }) => isError && path.at(-1) === name)}
    {...custom[name]}
  />
{/snippet}

<div class="fields">
  {@render children?.()}
  {#each first as name (name)}{@render field(name)}{/each}
</div>
{#if others.length > 0}
  <details ontoggle={() => (wasOpened = true)}>
    <summary>More settings</summary>
    {#if wasOpened}
      <div class="fields">
        {#each others as name (name)}{@render field(name)}{/each}
      </div>
    {/if}
  </details>
{/if}

<style>
  .fields {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(210px, 1fr));
    gap: 14px 16px;
  }
  @media (max-width: 499px) {
    .fields {
      grid-template-columns: repeat(auto-fill, minmax(140px, 1fr));
      gap: 12px;
    }
  }
  summary {
    width: fit-content;
    padding: 4px 0;
    color: var(--ink2);
    cursor: pointer;
  }
  details .fields {
    margin-top: 8px;
  }
</style>
