<!-- The recent versions of the configuration, and the return to one of them. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { Query } from '../../state/query.svelte';
  import { formatWhen, msOf } from '../alarms/describe';
  import Icon from '../parts/Icon.svelte';
  import Link from '../parts/Link.svelte';
  import QueryResult from '../parts/QueryResult.svelte';
  import { SiteChange } from './change.svelte';
  import Changes from './Changes.svelte';
  import type { Editing } from './context';
  import Form from './Form.svelte';

  let { editing }: { editing: Editing } = $props();
  const { page, api } = untrack(() => editing);

  /** The lines of a version that are shown at first. */
  const LINES = 4;

  const { subject } = page.address.route;
  const revertTo = /^[1-9]\d{0,15}$/.test(subject) ? BigInt(subject) : undefined;
  const back = { tab: 'versions', subject: '' };
  const change = new SiteChange(api, page.timer);
  if (revertTo && !untrack(() => editing.denial)) void change.review({ revertTo });

  const query = new Query(api.versions, page.timer);
  const activeVersion = $derived(page.config.query.data?.version);
  $effect(() => {
    void activeVersion;
    return revertTo ? undefined : query.start();
  });
  let expanded = $state(0n);
</script>

{#if revertTo}
  <Form
    {editing}
    {change}
    title="Return to version {revertTo}"
    subtitle="This undoes all later versions, and is saved as a new one."
    propose={() => ({ revertTo })}
    {back}
    next={{ text: 'Done', to: back }}
  />
{:else}
  <QueryResult {query} subject="The list of versions">
    {#snippet children(versions)}
      <ol class="card" aria-label="Versions">
        {#each versions as { number, timeUnixNs, actor, reason, fromBrowser, changes, changeCount }, index (number)}
          <li aria-label="Version {number}">
            <div>
              <p>
                <b>Version {number}</b>
                <span class="quiet">
                  {#if timeUnixNs}{formatWhen(msOf(timeUnixNs), page.site.ms)} · {actor} · {fromBrowser
                      ? 'in the browser'
                      : 'from a file'}
                  {:else}The oldest version that is kept{/if}
                </span>
              </p>
              {#if reason}<p>{reason}</p>{/if}
              {#if expanded === number}<Changes lines={changes} count={Number(changeCount)} />
              {:else}
                <Changes lines={changes.slice(0, LINES)} />
                {#if changeCount > LINES}<button class="ghost" onclick={() => (expanded = number)}>
                    Show all {changeCount} changes
                  </button>{/if}
              {/if}
            </div>
            {#if index === 0}<span class="chip">Active</span>
            {:else if !editing.denial}<Link {page} to={{ subject: String(number) }} class="button">
                <Icon name="undo" /> Return to this
              </Link>{/if}
          </li>
        {/each}
      </ol>
    {/snippet}
  </QueryResult>
{/if}

<style>
  ol {
    max-width: 920px;
    padding: 2px 16px;
  }
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: start;
    gap: 6px 16px;
    padding: 12px 0;
  }
  li + li {
    border-top: 1px solid var(--line);
  }
  li > div {
    flex: 1 1 280px;
    display: grid;
    justify-items: start;
    gap: 2px;
    overflow-wrap: anywhere;
  }
  b {
    margin-right: 8px;
  }
</style>
