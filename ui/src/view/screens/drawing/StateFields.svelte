<!-- The state that the selected symbol shows for each value, and the tag that it operates. -->
<script lang="ts">
  import { isWritable } from '../../../command/entry';
  import { parseNumber } from '../../../format/parse-number';
  import type { DrawingItem } from '../../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../../state/page.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import TagPicker from '../../parts/TagPicker.svelte';
  import TagChip from '../editor/TagChip.svelte';
  import { hasState, keysOf, stateOf } from './state';
  import { wordFor } from './symbols';

  let {
    page,
    item,
    onchange,
  }: { page: AppState; item: DrawingItem; onchange: (item: DrawingItem) => void } = $props();

  const STATES = ['off', 'on', 'moving', 'fault', 'unknown'] as const;

  const config = $derived(page.config.tagOf(item.tag));
  const codes = $derived(
    config?.type === 'bool' ? [0, 1] : Object.keys(config?.labels ?? {}).map(Number),
  );
  /**
   * The tag's own codes, and the other values that the item maps. Each has the state that is drawn
   * for it.
   */
  const rows = $derived.by(() => {
    const covered = codes.flatMap((code) => keysOf(code, config));
    return [...codes, ...Object.keys(item.states).filter((key) => !covered.includes(key))].map(
      (value) => ({
        key: keysOf(value, config)[0] ?? '',
        label: config?.labels[value],
        word: wordFor(item.symbol, stateOf(item, value, config)),
      }),
    );
  });

  /** Saves every row, because a value without an entry has an unknown state. */
  function setState(key: string, word: string) {
    const mapped = [...rows.filter((row) => row.key !== key), { key, word }].filter(
      (row) => row.word !== 'unknown',
    );
    onchange({
      ...item,
      onAbove: undefined,
      states: Object.fromEntries(mapped.map((row) => [row.key, row.word])),
    });
  }

  function addValue({ currentTarget: input }: { currentTarget: HTMLInputElement }) {
    const [key] = keysOf(parseNumber(input.value).plain || input.value, config);
    if (key && !rows.some((row) => row.key === key)) setState(key, wordFor(item.symbol, 'off'));
    input.value = '';
  }

  function canOperate(tag: string) {
    const candidate = page.config.tagOf(tag);
    return candidate !== undefined && isWritable(candidate);
  }
</script>

<details>
  <summary class="quiet small">States and operation</summary>
  {#if item.tag && hasState(item.symbol)}
    <div class="toolbar">
      {#each rows as { key, label, word } (key)}
        <label class="form-field">
          State for {key}{label ? ` (${label})` : ''}
          <select value={word} onchange={({ currentTarget }) => setState(key, currentTarget.value)}>
            {#each STATES as each (each)}<option>{wordFor(item.symbol, each)}</option>{/each}
          </select>
        </label>
      {/each}
      {#if codes.length === 0}
        <label class="form-field">
          Add a code or text <input autocomplete="off" onchange={addValue} />
        </label>
        <NumberField
          label="Or: {wordFor(item.symbol, 'on')} above"
          value={item.onAbove}
          onchange={(onAbove) => onchange({ ...item, onAbove, states: {} })}
        />
      {/if}
    </div>
  {/if}
  <div class="form-field">
    Tag that a click operates, if it is another tag
    {#if item.operate}<TagChip
        {page}
        tag={item.operate}
        onremove={() => onchange({ ...item, operate: '' })}
      />
    {:else}<TagPicker
        {page}
        label="Tag to operate"
        filter={canOperate}
        onpick={(operate) => onchange({ ...item, operate })}
      />{/if}
  </div>
</details>

<style>
  summary {
    width: fit-content;
    line-height: 24px;
    cursor: pointer;
  }
  details > div {
    margin-top: 6px;
  }
</style>
