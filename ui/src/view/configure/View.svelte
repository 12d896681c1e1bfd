<!--
  The site configuration: its alarms, devices, notification routes and versions, with their forms.
-->
<script lang="ts" module>
  export const title = 'Configure';
  export const order = 6.9;
  export const isSecondary = true;
  export const replay = 'none';
</script>

<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import Editors from '../parts/Editors.svelte';

  let { page }: { page: AppState } = $props();
</script>

<Editors {page}>{#snippet children({ Configure })}<Configure {page} />{/snippet}</Editors>
