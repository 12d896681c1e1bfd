<!-- Chooses or removes the background image of a drawing, and sets the drawing's height. -->
<script lang="ts">
  import type { Card } from '../../../gen/labkeeper/v1/screen_pb.js';
  import Icon from '../../parts/Icon.svelte';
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

  function setHeight({ currentTarget: { valueAsNumber } }: { currentTarget: HTMLInputElement }) {
    onchange({ ...card, height: valueAsNumber ? Math.max(10, Math.min(400, valueAsNumber)) : 0 });
  }
</script>

<div class="toolbar">
  <input type="file" hidden accept=".svg,.png,.jpg,.jpeg" bind:this={input} onchange={upload} />
  <button type="button" onclick={() => input?.click()}><Icon name="image" />Background image …</button>
  <span class="quiet small">{card.image || 'SVG, PNG or JPEG, up to 512 KiB'}</span>
  {#if card.image}
    <button type="button" class="ghost" onclick={() => onchange({ ...card, image: '', imageHash: '', imageData: new Uint8Array() })}>
      Remove image
    </button>
  {/if}
  <label class="push quiet small">
    Height, % of the width <input type="number" step="any" placeholder="auto" value={card.height || ''} onchange={setHeight} />
  </label>
</div>
{#if error}<p class="error-text" role="alert">{error}</p>{/if}

<style>
  span {
    overflow-wrap: anywhere;
  }
  label input {
    width: 76px;
  }
</style>
