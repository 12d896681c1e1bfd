<!--
  The area of a drawing, with its background image. It subscribes to the items' tags. Everything in
  it scales with its width.
-->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Card } from '../../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../../state/page.svelte';
  import { dataUrlOf } from './image';

  let { page, card, children }: { page: AppState; card: Card; children: Snippet } = $props();

  /** The height without an image, in percent of the width. */
  const HEIGHT_DEFAULT = 50;
  /**
   * How soon an image that could not be loaded is requested again, in ms. A failover takes about
   * that long.
   */
  const RETRY_MS = 3_000;

  const columns = $derived(card.width || 1);
  const { imageHash, imageData } = $derived(card);
  const tags = $derived([...new Set(card.items.flatMap(({ tag }) => tag || []))].join());
  $effect(() => (tags ? page.tags.subscribe(tags.split(',')) : undefined));

  let stored = $state.raw<{ hash: string; url: string }>();
  let error = $state('');
  let attempts = $state(0);
  let imageHeight = $state(0);
  const url = $derived(
    imageData.length > 0 ? dataUrlOf(imageData) : stored?.hash === imageHash ? stored.url : '',
  );

  $effect(() => {
    const hash = imageHash;
    if (!hash || attempts < 0) return;
    let cancelRetry: (() => void) | undefined;
    let isCurrent = true;
    page.screens.fetchImage(hash).then(
      ({ data }) => isCurrent && ([stored, error] = [{ hash, url: dataUrlOf(data) }, '']),
      (failure: Error) => {
        if (isCurrent)
          [error, cancelRetry] = [
            failure.message,
            page.timer.after(RETRY_MS, () => (attempts += 1)),
          ];
      },
    );
    return () => {
      isCurrent = false;
      cancelRetry?.();
    };
  });

  function onload({ currentTarget }: Event) {
    const { naturalWidth, naturalHeight } = currentTarget as HTMLImageElement;
    [imageHeight, error] = [Math.max(10, Math.min(400, (100 * naturalHeight) / naturalWidth)), ''];
  }
</script>

{#if error && card.image}<p class="error-text">
    The image {card.image} cannot be shown: {error}
  </p>{/if}
<!-- A wide drawing scrolls on a phone, because its text would otherwise be unreadable. -->
<!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
<div class="scroller" tabindex={columns > 2 ? 0 : undefined}>
  <div class="container" style:min-width="{columns * 160}px">
    <div
      class={['canvas', { 'light-theme': url }]}
      data-testid="drawing"
      style:--columns={columns}
      style:aspect-ratio="100 / {card.height || (url && imageHeight) || HEIGHT_DEFAULT}"
    >
      {#if url}<img
          src={url}
          alt=""
          draggable="false"
          {onload}
          onerror={() => (error = 'it is damaged.')}
        />{/if}
      {@render children()}
    </div>
  </div>
</div>

<style>
  .scroller {
    overflow: auto hidden;
  }
  .container {
    container-type: inline-size;
    overflow: hidden;
  }
  .canvas {
    position: relative;
    isolation: isolate;
    font-size: max(9.5px, 4.5cqw / var(--columns));
    line-height: 1.25;
  }
  /* Most drawings are made for white paper, so an image has a white background in both themes. */
  img {
    position: absolute;
    width: 100%;
    height: 100%;
    object-fit: contain;
    background: #fff;
    border-radius: var(--radius-small);
  }
</style>
