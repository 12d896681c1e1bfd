<!--
  The presets: a list, and the chosen preset. The URL holds the chosen one (`of`) and the one that
  it is compared with (`tab`).
-->
<script lang="ts" module>
  export const title = 'Presets';
  export const isSecondary = true;
  export const order = 6.2;
  export const replay = 'none';
</script>

<script lang="ts">
  import { presetsApi } from '../../api/presets';
  import type { AppState } from '../../state/page.svelte';
  import { Query } from '../../state/query.svelte';
  import Empty from '../parts/Empty.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Icon from '../parts/Icon.svelte';
  import Link from '../parts/Link.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import Detail from './Detail.svelte';
  import { draftOf } from './draft';
  import { countRows } from './rows';
  import SaveForm from './SaveForm.svelte';
  import { splitTitle } from './title';

  let { page }: { page: AppState } = $props();

  /** How often the list is refreshed, in ms. Only other users' changes are this late. */
  const LIST_MS = 3_000;

  // svelte-ignore state_referenced_locally (`page` never changes)
  const query = new Query(presetsApi(page.client).list, page.timer, LIST_MS);
  $effect(query.start);

  // svelte-ignore state_referenced_locally
  let isCreating = $state(page.isOperable && draftOf(page, 'save', '').load() !== undefined);
  /**
   * The preset that is shown if the URL names none. It stays the same when another user adds one,
   * so that a draft is not lost.
   */
  let first = $state('');
  $effect(() => void (first ||= query.data?.[0]?.name ?? ''));
  const chosen = $derived(page.address.route.subject || first);

  // A click in the list leaves the form for a new preset. Its draft is kept.
  const subject = $derived(page.address.route.subject);
  // svelte-ignore state_referenced_locally
  let lastSubject = subject;
  $effect(() => {
    if (subject && subject !== lastSubject) isCreating = false;
    lastSubject = subject;
  });

  function closeForm(saved: string) {
    isCreating = false;
    if (saved) page.address.go({ subject: saved, tab: '' });
    query.start();
  }

  function forget(deleted: string) {
    if (query.data) query.data = query.data.filter(({ name }) => name !== deleted);
    first = '';
    page.address.go({ subject: '', tab: '' });
  }
</script>

{#snippet newButton()}
  {#if page.isOperable}
    <GuardedButton {page} call="SavePreset" primary={!chosen} onclick={() => (isCreating = true)}>
      <Icon name="plus" />New preset
    </GuardedButton>
  {/if}
{/snippet}

<QueryResult {query} subject="The list of presets">
  {#snippet children(all)}
    <div class={['presets', { 'has-list': all.length > 0 }]}>
      {#if all.length > 0}
        <nav aria-label="Presets">
          {@render newButton()}
          {#each all as { name, description, rowCount } (name)}
            {const { title, text } = $derived(splitTitle(name, description))}
            <Link
              {page}
              to={{ subject: name, tab: '' }}
              aria-current={name === chosen && !isCreating ? 'true' : undefined}
            >
              <b>{title}</b>
              <span class="quiet small">{countRows(rowCount)}{text && ` · ${text}`}</span>
            </Link>
          {/each}
        </nav>
      {/if}
      {#if isCreating}<SaveForm {page} existing="" onclose={closeForm} />
      {:else if chosen}
        {#key chosen}<Detail
            {page}
            name={chosen}
            {all}
            onchange={query.start}
            ondelete={forget}
          />{/key}
      {:else}
        <div class="card">
          <Empty icon="preset" title="No presets yet">
            A preset is a saved set of setpoints, such as the settings for the night. You can
            compare it with the lab, restore it after one review, and undo the restore.
            {@render newButton()}
          </Empty>
        </div>
      {/if}
    </div>
  {/snippet}
</QueryResult>

<style>
  .presets {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    align-items: start;
    gap: var(--gap);
    width: min(100%, 1200px);
    margin: 0 auto;
  }
  nav {
    display: grid;
    gap: 4px;
  }
  nav :global(a) {
    display: grid;
    padding: 6px 10px;
    border: 1px solid transparent;
    border-radius: var(--radius-small);
    text-decoration: none;
    overflow-wrap: anywhere;
  }
  nav :global(a:hover) {
    background: var(--hover);
  }
  nav :global(a[aria-current]) {
    background: var(--panel);
    border-color: var(--line);
    box-shadow: inset 3px 0 var(--ink);
  }
  @media (min-width: 900px) {
    .has-list {
      grid-template-columns: 220px minmax(0, 1fr);
    }
  }
</style>
