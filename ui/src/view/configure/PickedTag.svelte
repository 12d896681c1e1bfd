<!-- The fields of a value that the user has picked from a probe. -->
<script lang="ts">
  import { changedKeys } from './edits';
  import Fields, { type Edited } from './Fields.svelte';
  import NameField from './NameField.svelte';
  import { type Source, tableOf } from './probe.svelte';
  import type { Schema, Table } from './schema';
  import { appliesToTag, tagFields, whyReadOnly } from './tag-keys';
  import Writable from './Writable.svelte';

  interface Props {
    source: Source;
    driver: string;
    schema: Schema;
    /** The names of the device's other tags, including the picked ones. */
    otherNames: readonly string[];
    onchange: (pick: NonNullable<Source['pick']>) => void;
  }
  let { source, driver, schema, otherNames, onchange }: Props = $props();

  const { name, keys } = $derived(source.pick ?? { name: '', keys: {} as Table });
  const table = $derived(tableOf(source));
  /** The register is known before the user has chosen its encoding. */
  const isReadOnly = $derived(whyReadOnly(driver, { register: source.name, ...table }) !== '');

  /** Keeps only the user's own keys, so that another encoding can still replace the others. */
  function ontable(changed: Table) {
    const own = changedKeys(table, changed).map((key) => [key, changed[key]]);
    onchange({ name, keys: { ...keys, ...Object.fromEntries(own) } });
  }

  const edited: Edited = $derived({
    path: 'tag',
    schema,
    table,
    onchange: ontable,
    applies: (key) => appliesToTag(driver, table, key),
    custom: {
      ...tagFields(driver, table, otherNames),
      scale: { schema: { type: 'number', default: 1 }, hint: '' },
    },
  });
</script>

<Fields {...edited} names={['unit', 'scale']}>
  <NameField
    label="Tag name"
    bind:name={() => name, (name) => onchange({ name, keys })}
    taken={otherNames}
    separator="_"
    ontitle={(title) => ontable({ ...table, title })}
  />
</Fields>
{#if !isReadOnly}<Writable {...edited} {driver} />{/if}
