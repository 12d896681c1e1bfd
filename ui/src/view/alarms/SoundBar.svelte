<!-- The state of alarm sounds in this browser, and a button that silences them for a minute. -->
<script lang="ts">
  import { SILENCE_MS } from '../../data/sound';
  import type { AppState } from '../../state/page.svelte';

  let { page }: { page: AppState } = $props();

  const { sound } = $derived(page);
  const leftMs = $derived((sound.silenced?.untilMs ?? 0) - page.site.ms);
  const label = $derived.by(() => {
    if (!page.operator.hasSound) return 'Sound off';
    if (sound.isBlocked) return 'Sound blocked: click on the page';
    return leftMs > 0 ? `Silent for ${Math.ceil(leftMs / 1000)} s` : 'Sound on';
  });
</script>

<div>
  <span class="quiet">{label}</span>
  <button title="Shortcut: m" disabled={!sound.sounding} onclick={() => sound.silence()}>
    Silence {SILENCE_MS / 1000} s
  </button>
</div>

<style>
  div {
    display: flex;
    align-items: center;
    gap: 12px;
  }
</style>
