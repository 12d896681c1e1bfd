<!-- The versions of the site configuration, beside the other records of what happened. -->
<script lang="ts" module>
  export const title = 'Versions';
  export const isSecondary = true;
  export const replay = 'none';
</script>

<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import Editors from '../parts/Editors.svelte';

  let { page }: { page: AppState } = $props();
</script>

<Editors {page}
  >{#snippet children({ Configure })}<Configure {page} onlyTab="versions" />{/snippet}</Editors
>
