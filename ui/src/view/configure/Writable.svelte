<!-- The switch that makes a tag writable, with the limits, the safe value and the readback. -->
<script lang="ts">
  import Fields, { type Edited } from './Fields.svelte';
  import { WRITABLE_KEYS } from './layouts';
  import type { Table } from './schema';
  import { isWritable, splitWriteKeys, whyReadOnly } from './tag-keys';

  let { driver, ...edited }: Edited & { driver: string } = $props();

  const id = $props.id();
  const isOn = $derived(isWritable(edited.table));
  const reason = $derived(whyReadOnly(driver, edited.table));
  /** The keys that switching off has removed. They return when the user switches on again. */
  let removed: Table = {};

  function toggle() {
    if (isOn) {
      const parts = splitWriteKeys(driver, edited.table);
      removed = parts.removed;
      edited.onchange(parts.kept);
    } else edited.onchange({ ...edited.table, access: 'rw', ...removed });
  }

  /** A readback needs a tolerance. It starts at 0, and goes away with the readback. */
  function onchange(table: Table) {
    const [before, after] = [edited.table['verify'], table['verify']] as (Table | undefined)[];
    if (before?.['readback'] && !after?.['readback']) table = { ...table, verify: undefined };
    else if (!before && after) table = { ...table, verify: { tolerance: 0, ...after } };
    edited.onchange(table);
  }
</script>

<div class="writable">
  <div class="switch">
    <input
      {id}
      type="checkbox"
      role="switch"
      checked={isOn}
      disabled={!isOn && reason !== ''}
      aria-describedby="{id}-hint"
      onchange={toggle}
    />
    <label for={id}>Writable</label>
    <span id="{id}-hint" class="quiet small">{reason || 'Operators and programs can set it.'}</span>
  </div>
  {#key isOn}<Fields {...edited} {onchange} names={WRITABLE_KEYS} />{/key}
</div>

<style>
  .writable {
    display: grid;
    gap: 10px;
    padding: 8px 12px;
    border: 1px solid var(--line);
    border-radius: var(--radius-small);
  }
  .switch {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 10px;
  }
  label {
    padding: 4px 0;
    font-weight: 600;
  }
  input {
    appearance: none;
    width: 42px;
    height: 24px;
    min-height: 0;
    margin: 0;
    padding: 0;
    border-radius: 12px;
    background: radial-gradient(circle, var(--ink2) 7px, transparent 8px) left / 22px no-repeat;
    cursor: pointer;
  }
  input:checked {
    border-color: var(--ink);
    background: radial-gradient(circle, var(--panel) 8px, transparent 9px) right / 22px no-repeat
      var(--ink);
  }
  input:disabled {
    border-style: dashed;
    opacity: 0.6;
    cursor: not-allowed;
  }
  @media (forced-colors: active) {
    input {
      appearance: auto;
    }
  }
</style>
