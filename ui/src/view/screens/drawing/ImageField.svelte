<!-- Chooses or removes the background image of a drawing, and sets the drawing's height. -->
<script lang="ts">
  import type { Card } from '../../../gen/labkeeper/v1/screen_pb.js';
  import Icon from '../../parts/Icon.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import { readImage } from './image';

  let { card, onchange }: { card: Card; onchange: (card: Card) => void } = $props();

  let input = $state<HTMLInputElement>();
  let error = $state('');

  async function upload() {
    const file = input?.files?.[0];
    if (!input || !file) return;
    try {
      const imageData = await readImage(file);
      error = '';
      onchange({ ...card, image: file.name, imageHash: '', imageData, height: 0 });
    } catch (failure) {
      error = (failure as Error).message;
    }
    input.value = '';
  }
</script>

<div class="toolbar">
  <input type="file" hidden accept=".svg,.png,.jpg,.jpeg" bind:this={input} onchange={upload} />
  <button type="button" onclick={() => input?.click()}>
    <Icon name="image" />Background image …
  </button>
  <span class="quiet small">{card.image || 'SVG, PNG or JPEG, up to 512 KiB'}</span>
  {#if card.image}
    <button
      type="button"
      class="ghost"
      onclick={() => onchange({ ...card, image: '', imageHash: '', imageData: new Uint8Array() })}
    >
      Remove image
    </button>
  {/if}
  <div class="push">
    <NumberField
      label="Height, % of the width"
      placeholder="auto"
      min={10}
      max={400}
      value={card.height || undefined}
      onchange={(height = 0) => onchange({ ...card, height })}
    />
  </div>
</div>
{#if error}<p class="error-text" role="alert">{error}</p>{/if}

<style>
  span {
    overflow-wrap: anywhere;
  }
  div.push {
    width: 130px;
  }
</style>
