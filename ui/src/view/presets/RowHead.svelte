<!-- The first cell of a row: the tag's title and path. With `onchange`, it has a checkbox. -->
<script lang="ts">
  import { titleOf } from '../../format/alarm';
  import type { AppState } from '../../state/page.svelte';
  import Check from '../parts/Check.svelte';
  import Path from '../parts/Path.svelte';

  interface Props {
    page: AppState;
    tag: string;
    checked?: boolean;
    onchange?: ((checked: boolean) => void) | undefined;
  }
  let { page, tag, checked = false, onchange }: Props = $props();

  const title = $derived(titleOf(tag, page.config.site));
</script>

<th scope="row">
  {#if onchange}<Check text={title} {checked} {onchange} />{:else}{title}{/if}
  <div class="quiet small"><Path path={tag} /></div>
</th>

<style>
  th {
    overflow-wrap: anywhere;
  }
  div {
    font-weight: 400;
    line-height: 16px;
  }
</style>
