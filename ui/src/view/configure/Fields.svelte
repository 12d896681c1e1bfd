<!--
  The fields of some keys of a table. A key that does not apply is left out, unless it has a value.
-->
<script lang="ts" module>
  import type { SiteProblem } from '../../gen/labkeeper/v1/site_pb.js';
  import type { Custom } from './keys';
  import type { Schema, Table } from './schema';

  /** The table that a form edits. */
  export interface Edited {
    /** The form, such as `tag`, and the key if the table is a nested one. */
    path: string;
    schema: Schema;
    table: Table;
    onchange: (table: Table) => void;
    applies?: (name: string) => boolean;
    custom?: Record<string, Custom | undefined>;
    problems?: readonly SiteProblem[];
  }
</script>

<script lang="ts">
  import type { Snippet } from 'svelte';
  import Field from './Field.svelte';
  import { isEmpty, isUnder, type Key, keysOf, pickKeys, valueAt, withValue } from './keys';
  import { pathInForm } from './texts';

  interface Props extends Edited {
    /** The keys to show, in this order. By default, all are shown. */
    names?: readonly string[];
    /** Whether the whole table may be left empty. */
    isOptional?: boolean;
    /** Fields that come before the others, and after them. */
    children?: Snippet;
    after?: Snippet;
  }
  let {
    path,
    schema,
    table,
    onchange,
    applies = () => true,
    custom = {},
    problems = [],
    names,
    isOptional = false,
    children,
    after,
  }: Props = $props();

  /** The field in which the user types stays, even while it is empty. */
  let lastEdited = $state('');
  const shown = $derived(
    (names ? pickKeys(keysOf(schema), names) : keysOf(schema)).filter(
      ({ name }) => applies(name) || valueAt(table, name) !== undefined || name === lastEdited,
    ),
  );
  const refused = $derived(
    problems.filter(({ isError }) => isError).map((problem) => pathInForm(problem.path)),
  );

  /** A nested table needs its keys only when it has any. */
  function isNeeded({ name, isRequired }: Key): boolean {
    const parent = name.split('.').slice(0, -1).join('.');
    if (parent) return isRequired && valueAt(table, parent) !== undefined;
    return isRequired && !(isOptional && isEmpty(table));
  }
</script>

{#if shown.length > 0 || children || after}
  <div class="fields">
    {@render children?.()}
    {#each shown as key (key.name)}
      <Field
        path="{path}.{key.name}"
        schema={key.schema}
        value={valueAt(table, key.name)}
        onchange={(value) => {
          lastEdited = key.name;
          onchange(withValue(table, key.name, value));
        }}
        isRequired={isNeeded(key)}
        isRefused={refused.some((entry) => isUnder(`${path}.${key.name}`, entry))}
        {...custom[key.name]}
      />
    {/each}
    {@render after?.()}
  </div>
{/if}

<style>
  .fields {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(var(--field-width, 210px), 100%), 1fr));
    gap: 12px 16px;
  }
</style>
