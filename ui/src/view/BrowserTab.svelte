<!--
  The title and the icon of the browser's tab. They show the unacknowledged alarms while the tab is
  in the background.
-->
<script lang="ts">
  import type { AppState } from '../state/page.svelte';

  let { page, title }: { page: AppState; title: string } = $props();

  const ALARM_ICON =
    "data:image/svg+xml,<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'><path d='M8 0l8 15H0z' fill='%23d0142c'/><path d='M8 5v5m0 1.5v2' stroke='white' stroke-width='2'/></svg>";

  const count = $derived(page.access.isLocked ? 0 : page.alarms.summary.unacknowledged);
  const hasAlarms = $derived(count > 0);

  $effect(() => {
    const alarms = hasAlarms ? `(${count} ${count === 1 ? 'alarm' : 'alarms'}) ` : '';
    document.title = `${alarms}${title} · ${page.site.cluster?.siteName || 'Labkeeper'}`;
  });
  $effect(() => {
    const icon = document.querySelector<HTMLLinkElement>('link[rel=icon]');
    if (!icon || !hasAlarms) return;
    const normal = icon.href;
    icon.href = ALARM_ICON;
    return () => (icon.href = normal);
  });
</script>
