<!-- All screens as tiles, with the button that creates one. -->
<script lang="ts">
  import { create } from '@bufbuild/protobuf';
  import { ANYWHERE } from '../../access/permissions';
  import { formatMoment } from '../../format/time';
  import { SaveScreenRequestSchema } from '../../gen/labkeeper/v1/screen_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import { screenTitle } from '../../state/screens.svelte';
  import Empty from '../parts/Empty.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Icon from '../parts/Icon.svelte';
  import Link from '../parts/Link.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import { storedDraft } from './editor/draft.svelte';

  let { page }: { page: AppState } = $props();

  const { screens } = $derived(page);
  const deleted = $derived(
    page.isOperable && screens.deleted && !screens.summaryOf(screens.deleted.name)
      ? screens.deleted
      : undefined,
  );
  const restore = (id: string) =>
    screens.save(create(SaveScreenRequestSchema, { ...deleted, id, actor: page.operator.actor }));
</script>

{#snippet newScreen()}
  {#if page.isOperable}
    <GuardedButton
      {page}
      call="SaveScreen"
      on={ANYWHERE}
      primary
      onclick={() => page.address.go({ tab: 'new' })}
    >
      <Icon name="plus" />
      {storedDraft(page, '') ? 'Continue the new screen' : 'New screen'}
    </GuardedButton>
  {/if}
{/snippet}

{#if deleted}
  <div class="card toolbar" role="status">
    “{deleted.screen.title || deleted.name}” was deleted.
    <OperationButton
      {page}
      call="SaveScreen"
      on={ANYWHERE}
      name="restore screen {deleted.name}"
      send={restore}
    >
      Undo
    </OperationButton>
  </div>
{/if}
{#if screens.all.length === 0}
  <Empty icon="screen" title="No screens yet">
    <p>
      A screen shows the values, plots, controls and drawings that you choose. Every user of the
      site sees the same screens.
    </p>
    {@render newScreen()}
  </Empty>
{:else}
  <div class="toolbar">
    <h2 class="page-title">All screens</h2>
    <span class="push">{@render newScreen()}</span>
  </div>
  <ul>
    {#each screens.all as summary (summary.name)}
      <li>
        <Link {page} to={{ page: 'screens', screen: summary.name }} class="card">
          <span class="icon"><Icon name={summary.start ? 'home' : 'screen'} size={20} /></span>
          <span>
            <b>{screenTitle(summary)}</b>
            <span class="quiet small">
              {summary.start ? 'Start page · ' : ''}{summary.current?.author}
              {formatMoment(Number((summary.current?.timeUnixNs ?? 0n) / 1_000_000n), page.site.ms)}
            </span>
          </span>
        </Link>
      </li>
    {/each}
  </ul>
{/if}

<style>
  ul {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(280px, 100%), 1fr));
    gap: var(--gap);
  }
  li > :global(a) {
    display: flex;
    align-items: center;
    gap: 12px;
    height: 100%;
    padding: 14px;
    text-decoration: none;
    overflow-wrap: anywhere;
  }
  li > :global(a:hover) {
    border-color: var(--edge);
  }
  .icon {
    display: flex;
    padding: 10px;
    border-radius: var(--radius);
    background: var(--hover);
  }
  b {
    display: block;
    font-size: 14px;
  }
</style>
