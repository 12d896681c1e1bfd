<!-- Reports in the status bar that displayed data is outdated. It takes no space in the page. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { outdated } from './outdated';

  let { text }: { text: string } = $props();

  const id = $props.id();
  $effect(() => {
    const sentence = text;
    untrack(() => outdated.set(id, sentence));
    return () => void outdated.delete(id);
  });
</script>
