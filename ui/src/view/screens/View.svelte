<!-- The screens that users build: their list, one screen, or the editor of a new one. -->
<script lang="ts" module>
  import { EDITOR, SETPOINT } from '../keys';

  export const title = 'Screens';
  export const order = 1.5;
  export const audience = 'viewers';
  export const keys = [EDITOR, SETPOINT];
</script>

<script lang="ts">
  import type { AppState } from '../../state/page.svelte';
  import { ROTATE_MS } from '../kiosk';
  import Editors from '../parts/Editors.svelte';
  import Empty from '../parts/Empty.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import ScreenList from './ScreenList.svelte';
  import ScreenPage from './ScreenPage.svelte';

  let { page }: { page: AppState } = $props();

  const { screens } = $derived(page);
  const { route } = $derived(page.address);

  /** A kiosk shows each screen in turn instead of their list. */
  const isRotating = $derived(route.kiosk !== '' && route.page === 'screens' && !route.screen);
  let turn = $state(0);
  $effect(() => {
    const next = turn + 1;
    return isRotating ? page.timer.after(ROTATE_MS, () => (turn = next)) : undefined;
  });

  const name = $derived(
    isRotating
      ? screens.all[turn % screens.all.length]?.name
      : route.page
        ? route.screen
        : screens.start,
  );
</script>

{#if screens.isSupported === false}
  <Empty icon="screen" title="Screens need feature level 3">
    <p>Upgrade every node, and then raise the feature level on the Cluster page.</p>
  </Empty>
{:else}
  <QueryResult query={screens.query} subject="The list of screens">
    {#snippet children()}
      {#if name}
        {#key name}<ScreenPage {page} {name} />{/key}
      {:else if route.tab === 'new' && page.isOperable}
        <Editors {page}>
          {#snippet children({ ScreenEditor })}<ScreenEditor {page} name="" />{/snippet}
        </Editors>
      {:else}
        <ScreenList {page} />
      {/if}
    {/snippet}
  </QueryResult>
{/if}
