<!-- The layout around every page, and the global keyboard shortcuts. -->
<script lang="ts">
  import type { AppState } from '../state/page.svelte';
  import Approve from './access/Approve.svelte';
  import Login from './access/Login.svelte';
  import AlarmLine from './AlarmLine.svelte';
  import BrowserTab from './BrowserTab.svelte';
  import CriticalAlert from './CriticalAlert.svelte';
  import GoTo from './GoTo.svelte';
  import Help from './Help.svelte';
  import { actionOf, EVERYWHERE, isTyping } from './keys';
  import { nextPage, ROTATE_MS } from './kiosk';
  import NoticeStrip from './NoticeStrip.svelte';
  import ReplayDialog from './ReplayDialog.svelte';
  import { pageNamed, pagesFor } from './pages';
  import { editorLoader } from './parts/editor-loader.svelte';
  import QueryResult from './parts/QueryResult.svelte';
  import Link from './parts/Link.svelte';
  import { canOperate } from './parts/phone';
  import Navigation from './Navigation.svelte';
  import Replay from './Replay.svelte';
  import { sectionsOf } from './sections';
  import SectionTabs from './SectionTabs.svelte';
  import TopBar from './TopBar.svelte';
  import UserDialog from './UserDialog.svelte';

  let { page }: { page: AppState } = $props();
  let main = $state<HTMLElement>();
  let help = $state<Help>();
  let goTo = $state<GoTo>();
  let userDialog = $state<UserDialog>();
  let replayDialog = $state<ReplayDialog>();
  let isLoginOpen = $state(false);

  const { isLocked, isRemote, user } = $derived(page.access);
  const pages = $derived(pagesFor(page.access));
  const current = $derived(
    pageNamed(pages, page.address.route.page || (page.screens.start ? 'screens' : '')),
  );
  const sections = $derived(sectionsOf(pages));
  const section = $derived(sections.find((each) => each.pages.includes(current)));
  /** The replay time. A time in the future shows live data. */
  const replayMs = $derived(
    !isRemote && (page.address.replayMs ?? Infinity) < page.site.ms
      ? page.address.replayMs
      : undefined,
  );
  const hasAlarmLine = $derived(
    (page.operator.hasAlarmLine && !current.listsAlarms) || replayMs !== undefined,
  );

  function onKey(event: KeyboardEvent) {
    const action =
      isTyping(event) || !page.operator.hasKeys ? undefined : actionOf(event, EVERYWHERE);
    if (!action) return;
    event.preventDefault();
    if (action === 'help') help?.open();
    else if (action === 'segment') goTo?.open();
    else if (action === 'silence') page.sound.silence();
    else if (action === 'filter') focusFilter();
    else if (action === 'past') replayDialog?.open();
    else if (action === 'now') page.address.go({ past: '' });
    else {
      const target = pages.find(({ digit }) => String(digit) === event.key);
      // A digit that misses its field must not discard the form.
      if (target && !main?.querySelector('[data-unsaved=true]'))
        page.address.go({ page: target.name });
    }
  }

  /** Focuses the page's search box, if it has one. */
  function focusFilter() {
    const searchInput = main?.querySelector<HTMLInputElement>('input[type=search]');
    searchInput?.focus();
    searchInput?.select();
  }

  $effect(() => {
    document.documentElement.dataset['theme'] = page.operator.theme;
  });
  $effect(() => (user ? page.clearUserData : undefined));
  const hasValues = $derived(page.tags.loaded);
  $effect(() => void (hasValues && page.isOperable && editorLoader.load()));
  const isKiosk = $derived(page.address.route.kiosk !== '');
  $effect(() => {
    const next = nextPage(pages, current, page.screens.start !== undefined);
    // A kiosk that was opened on a screen stays there.
    return isKiosk && page.address.route.page !== 'screens'
      ? page.timer.after(ROTATE_MS, () => page.address.go({ page: next }))
      : undefined;
  });
</script>

<svelte:window onkeydown={onKey} />
<BrowserTab {page} title={current.title} />

<!-- Re-create the UI for each user, so that one user's data is not shown to the next. -->
{#key user}{#if !isLocked || user !== undefined}
    <div class={['frame', { kiosk: isKiosk, lost: page.site.link.phase !== 'live' }]}>
      <TopBar {page} onoperator={() => userDialog?.open()} onreplay={() => replayDialog?.open()} />
      <div class="strips"><NoticeStrip {page} {replayMs} place="top" /></div>
      {#if !isKiosk}
        <Navigation {page} {sections} current={section} />
        {#if section && section.pages.length > 1}<SectionTabs {page} {section} {current} />{/if}
      {/if}
      <main bind:this={main} class={{ past: replayMs !== undefined }}>
        <h1 class="sr-only">{current.title}</h1>
        {#if replayMs === undefined || current.replay === 'own'}
          <current.default {page} />
        {:else if current.replay === 'none'}
          <p class="card">
            {current.title}: this page is not recorded. For operations up to that time, see the <Link
              {page}
              to={{ page: 'audit' }}
            >
              audit
            </Link>.
          </p>
        {:else}
          {#key replayMs}
            <QueryResult query={page.config.query} subject="The site configuration">
              {#snippet children()}<Replay
                  {page}
                  ms={replayMs}
                  View={current.ReplayView}
                />{/snippet}
            </QueryResult>
          {/key}
        {/if}
      </main>
      <div
        class={[
          'status-bar',
          { operable: canOperate(page), reserved: hasAlarmLine && canOperate(page) },
        ]}
      >
        <div class="notices">
          <NoticeStrip {page} {replayMs} place="bar" onlogin={() => (isLoginOpen = true)} />
        </div>
        {#if hasAlarmLine}<AlarmLine {page} isReplay={replayMs !== undefined} />{/if}
      </div>
      <div class="sr-only" role="status" aria-live="polite">{page.commands.announced}</div>
      <CriticalAlert {page} />
    </div>
  {/if}{/key}
{#if isLocked || isLoginOpen || page.access.oidcError}
  <Login {page} onclose={() => ([isLoginOpen, page.access.oidcError] = [false, ''])} />
{:else if page.address.route.page === 'approve'}
  <Approve {page} onlogin={() => (isLoginOpen = true)} />
{/if}
<Help {pages} pageKeys={current.keys ?? []} bind:this={help} />
<UserDialog
  {page}
  bind:this={userDialog}
  onhelp={() => help?.open()}
  onlogin={() => (isLoginOpen = true)}
/>
{#if !isRemote}
  <GoTo {page} bind:this={goTo} />
  <ReplayDialog {page} bind:this={replayDialog} />
{/if}

<style>
  .frame {
    display: grid;
    grid-template:
      'top top' auto 'strip strip' auto 'rail tabs' auto 'rail main' minmax(0, 1fr)
      'line line' auto / 152px minmax(0, 1fr);
    height: 100dvh;
    min-height: 560px;
  }
  .strips {
    grid-area: strip;
  }
  .status-bar {
    grid-area: line;
    display: flex;
    background: var(--panel);
    border-top: 1px solid var(--line);
  }
  /* The height is the same with and without notices. */
  .notices {
    display: flex;
    min-height: 36px;
    overflow-x: auto;
    scrollbar-width: none;
  }
  .notices:has(:global([aria-expanded='true'])),
  .kiosk .notices {
    flex-wrap: wrap;
  }
  main {
    grid-area: main;
    min-height: 0;
    display: flex;
    flex-direction: column;
    gap: 10px;
    padding: 12px;
    overflow-y: auto;
  }
  /*
   * A kiosk has no user. Controls that show no information are hidden, and the other controls
   * ignore clicks.
   */
  .kiosk {
    grid-template: 'top' auto 'strip' auto 'main' minmax(0, 1fr) 'line' auto / minmax(0, 1fr);
    pointer-events: none;
  }
  .kiosk
    :global(
      :is(
        input,
        select,
        label:has(+ input),
        a.button,
        [role='group']:has(> button),
        button:not(:has(time, b), [aria-expanded], [aria-label])
      )
    ) {
    display: none;
  }
  /* Replay has a frame, which stays visible when scrolling. */
  .past {
    border: 4px double var(--ink2);
  }
  @media (max-width: 1199px) {
    .frame:not(.kiosk) {
      grid-template:
        'top' auto 'strip' auto 'rail' auto 'tabs' auto 'main' minmax(0, 1fr)
        'line' auto / minmax(0, 1fr);
    }
  }
  @media (max-width: 699px) {
    .status-bar {
      flex-direction: column;
    }
    /* Where no device can be operated, the small screen is not spent on an empty row. */
    .notices {
      min-height: 0;
    }
    .operable {
      flex-direction: column-reverse;
    }
    .operable .notices {
      min-height: 44px;
    }
    /* The alarm line has its own row, which is reserved where devices can be operated. */
    .reserved:not(:has(:global(footer))) {
      padding-top: 44px;
    }
    main {
      padding: 8px;
    }
  }
  @media (max-width: 499px) {
    .reserved:not(:has(:global(footer))) {
      padding-top: 80px;
    }
  }
</style>
