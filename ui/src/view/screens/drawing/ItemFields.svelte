<!-- The settings of the selected item of a drawing. -->
<script lang="ts">
  import type { DrawingItem } from '../../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../../state/page.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import TagPicker from '../../parts/TagPicker.svelte';
  import { sizeOf } from './geometry';
  import { specOf, takesTag } from './symbols';

  let {
    page,
    item,
    columns,
    onchange,
  }: { page: AppState; item: DrawingItem; columns: number; onchange: (item: DrawingItem) => void } =
    $props();

  const size = $derived(sizeOf(item, columns));
  const set = (change: Partial<DrawingItem>) => onchange({ ...item, ...change });
</script>

{#snippet number(
  label: string,
  key: 'width' | 'height' | 'rotation' | 'min' | 'max',
  value: number | undefined,
  max?: number,
)}
  <div class="number">
    {#if max === undefined}
      <NumberField {label} {value} onchange={(typed) => set({ [key]: typed })} />
    {:else}
      <NumberField
        {label}
        value={value && Number(value.toFixed(2))}
        min={0}
        {max}
        onchange={(typed = 0) => set({ [key]: key === 'rotation' ? Math.round(typed) : typed })}
      />
    {/if}
  </div>
{/snippet}

<div class="toolbar">
  {#if takesTag(item.symbol)}
    <div class="form-field tag">
      <span>
        Tag: <b>{item.tag || 'none'}</b>
        {#if item.tag && item.symbol !== 'value'}<button
            type="button"
            class="ghost"
            onclick={() => set({ tag: '' })}
          >
            Remove tag
          </button>{/if}
      </span>
      <TagPicker
        {page}
        label="Tag of the {specOf(item.symbol).name.toLowerCase()}"
        onpick={(tag) => set({ tag })}
      />
    </div>
  {:else if item.symbol === 'link'}
    <label class="form-field">
      Screen to open
      <select
        value={item.screen}
        onchange={({ currentTarget }) => set({ screen: currentTarget.value })}
      >
        {#each page.screens.all as { name, title } (name)}<option value={name}>
            {title || name}
          </option>{/each}
      </select>
    </label>
  {/if}
  <label class="form-field label">
    {item.symbol === 'text' ? 'Text' : 'Label'}
    <input
      value={item.label}
      maxlength="200"
      onchange={({ currentTarget }) => set({ label: currentTarget.value })}
    />
  </label>
  {@render number(size.height ? 'Width, %' : 'Size, %', 'width', size.width, 100)}
  {#if size.height}{@render number('Height, %', 'height', size.height, 100)}{/if}
  {#if item.symbol !== 'pipe'}{@render number('Rotation, °', 'rotation', item.rotation, 359)}{/if}
  {#if size.height && item.tag}
    {@render number('Empty at', 'min', item.min)}
    {@render number('Full at', 'max', item.max)}
  {/if}
</div>

<style>
  .toolbar {
    align-items: flex-end;
  }
  .tag {
    flex: 2 1 240px;
    overflow-wrap: anywhere;
  }
  .tag button {
    min-height: 24px;
    padding: 0 6px;
  }
  .label {
    flex: 1 1 120px;
  }
  .number {
    width: 76px;
  }
</style>
