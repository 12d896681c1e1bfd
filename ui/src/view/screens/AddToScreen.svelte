<!-- A button that adds a tag or a finished card to a screen. -->
<script lang="ts">
  import type { Card } from '../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../state/page.svelte';

  let { page, tag, card }: { page: AppState; tag?: string; card?: Card } = $props();
</script>

{#if page.isOperable}<button disabled={!tag && !card}>Add to screen</button>{/if}
