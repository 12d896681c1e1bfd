<!--
  One screen: its cards, and the panel of the selected tag. With `tab=edit` in the URL, it shows the
  editor instead.
-->
<script lang="ts">
  import { untrack } from 'svelte';
  import { ANYWHERE } from '../../access/permissions';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import { screenTitle } from '../../state/screens.svelte';
  import DemoControls from '../demo/DemoControls.svelte';
  import StatusBanner from '../overview/StatusBanner.svelte';
  import Empty from '../parts/Empty.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Icon from '../parts/Icon.svelte';
  import Link from '../parts/Link.svelte';
  import OutdatedNotice from '../parts/OutdatedNotice.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import SetpointPanel from '../setpoint/SetpointPanel.svelte';
  import CardView from './CardView.svelte';
  import { storedDraft } from './editor/draft.svelte';
  import Editors from '../parts/Editors.svelte';
  import Grid from './Grid.svelte';
  import ScreenPeriod from './ScreenPeriod.svelte';

  let { page, name }: { page: AppState; name: string } = $props();

  const { screens } = $derived(page);
  const revision = $derived(screens.revisionOf(name));
  const stored = $derived(screens.loaded.get(name));
  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(() => screens.load(name), page.timer);
  /**
   * The node replaces former tag names. So each configuration that has some can change the screen
   * without a new revision.
   */
  const hasRenames = () =>
    Object.values(page.config.site?.devices ?? {}).some(({ tags }) =>
      Object.values(tags).some(({ was }) => was.length > 0),
    );
  $effect(() =>
    revision > 0n && (hasRenames() || revision !== untrack(() => stored?.revision))
      ? query.start()
      : undefined,
  );

  const { tab, subject } = $derived(page.address.route);
  const hasDraft = $derived(
    page.isOperable && tab !== 'edit' && storedDraft(page, name) !== undefined,
  );
  const hasPlots = $derived(
    !page.access.isRemote &&
      stored?.screen.cards.some(({ type }) => type === 'trend' || type === 'value'),
  );
  const edit = () =>
    page.address.go({
      page: 'screens',
      screen: name,
      tab: 'edit',
      subject: '',
      window: '',
      from: '',
      to: '',
    });

  /** How far the panel reaches from the window's right edge, in pixels. */
  const PANEL_REACH = 400;

  let panel = $state<SetpointPanel>();
  /** The element that had the focus before the panel opened. */
  let opener: Element | null = null;
  /** The panel lies over the screen, so that no symbol moves. It keeps away from the pointer. */
  let pointer = { x: 0, y: 0 };
  let place = $state.raw({ isLeft: false, isTop: false });
  const isOpen = $derived(subject !== '');
  $effect.pre(() => {
    if (isOpen)
      place = { isLeft: pointer.x > innerWidth - PANEL_REACH, isTop: pointer.y > innerHeight / 2 };
  });
  $effect(() => {
    if (!subject) return;
    opener = document.activeElement;
    void panel?.focusEntry();
    return page.tags.subscribe([subject]);
  });

  function close() {
    page.address.go({ subject: '' });
    if (opener instanceof HTMLElement || opener instanceof SVGElement) opener.focus();
  }
</script>

<svelte:window onpointerdown={({ clientX: x, clientY: y }) => (pointer = { x, y })} />

{#if tab === 'edit' && page.isOperable && (stored || storedDraft(page, name))}
  <Editors {page}>
    {#snippet children({ ScreenEditor })}<ScreenEditor {page} {name} />{/snippet}
  </Editors>
{:else if revision === 0n}
  <Empty icon="screen" title="There is no screen named “{name}”">
    {#if hasDraft}<button onclick={edit}>Open my unsaved draft</button>{/if}
    <Link {page} to={{ page: 'screens' }}>All screens</Link>
  </Empty>
{:else if !stored}
  <QueryResult {query} subject="The screen">{#snippet children()}{/snippet}</QueryResult>
{:else}
  {#if screens.start === name}
    <StatusBanner {page} />
    {#if page.site.cluster?.demonstration && page.isOperable}
      <DemoControls {page} url={page.site.cluster.demonstration} />
    {/if}
  {/if}
  <div class="toolbar">
    <h2 class="page-title">{screenTitle({ name, title: stored.screen.title })}</h2>
    {#if hasPlots}<ScreenPeriod {page} />{/if}
    {#if page.isOperable}
      {#if hasDraft}<span class="quiet">You have unsaved changes.</span>{/if}
      <GuardedButton {page} call="SaveScreen" on={ANYWHERE} onclick={edit}>
        <Icon name="edit" />
        {hasDraft ? 'Continue editing' : 'Edit'}
      </GuardedButton>
    {/if}
  </div>
  {#if revision > stored.revision && query.error}<OutdatedNotice
      text="A newer revision of the screen could not be loaded."
    />{/if}
  <div>
    {#if subject}
      <aside aria-label="Selected tag" class={{ left: place.isLeft, top: place.isTop }}>
        <SetpointPanel {page} tag={subject} onleave={close} onclose={close} bind:this={panel} />
      </aside>
    {/if}
    {#if stored.screen.cards.length === 0}
      <Empty icon="screen" title="This screen has no cards" />
    {:else}
      <Grid>
        <!--
          When another user saves, a card must not hand its focus or its input to the card of
          another tag.
        -->
        {#each stored.screen.cards as card, i (`${i} ${card.type} ${card.tag} ${card.preset}`)}
          <div style:--width={card.width}><CardView {page} {card} /></div>
        {/each}
      </Grid>
    {/if}
  </div>
{/if}

<style>
  h2 {
    flex: 1 1 7em;
  }
  aside {
    position: fixed;
    z-index: 5;
    inset: auto 8px 52px;
    display: flex;
    flex-direction: column;
    max-height: calc(50dvh - 60px);
    border-radius: var(--radius);
    box-shadow: var(--shadow-raised);
  }
  .top {
    inset: 52px 8px auto;
  }
  @media (min-width: 900px) {
    aside,
    .top {
      inset: 120px 24px auto auto;
      width: 340px;
      max-height: calc(100dvh - 170px);
    }
    .left {
      inset: 120px auto auto 164px;
    }
  }
</style>
