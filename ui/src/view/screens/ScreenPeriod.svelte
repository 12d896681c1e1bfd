<!-- Chooses one period for all plots of a screen. -->
<script lang="ts">
  import { formatMoment } from '../../format/time';
  import type { AppState } from '../../state/page.svelte';
  import Icon from '../parts/Icon.svelte';
  import { lengthOf, parseWindow, zoomOf, zoomRoute } from '../trends/period';
  import PeriodSelect from '../trends/PeriodSelect.svelte';
  import { windowNamed } from '../windows';

  let { page }: { page: AppState } = $props();

  const { route } = $derived(page.address);
  const zoom = $derived(zoomOf(route));
  const nowMs = $derived(page.site.ms);
</script>

{#if zoom}
  <span class="quiet" role="status">
    Plots: {formatMoment(zoom.from, nowMs)} to {formatMoment(zoom.to, zoom.from)}
  </span>
  <button class="primary" onclick={() => page.address.go(zoomRoute(undefined))}>
    <Icon name="play" />Resume live
  </button>
{/if}
<PeriodSelect
  span={zoom ?? { from: nowMs - lengthOf(route, windowNamed('').ms), to: nowMs }}
  {nowMs}
  windowName={zoom ? undefined : route.window && parseWindow(route.window).name}
  defaultText="Default range"
  onwindow={(window) => page.address.go({ window, ...zoomRoute(undefined) })}
  onzoom={(span) => page.address.go(zoomRoute(span))}
/>
