<!--
  The less common keys of a form, in closed groups. A group names its keys that are set, and opens
  when the site refuses one of them.
-->
<script lang="ts">
  import Fields, { type Edited } from './Fields.svelte';
  import { groupsOf, isUnder, type Key, type Layout, valueAt } from './keys';
  import { defaultOf } from './schema';
  import { pathInForm, textsOf } from './texts';

  let { layout, ...edited }: Edited & { layout: Layout } = $props();

  const { path, schema, table, applies = () => true, problems = [] } = $derived(edited);
  let isOpen = $state<Record<string, boolean>>({});

  const isSet = ({ name }: Key) => valueAt(table, name) !== undefined;
  const all = $derived(groupsOf(schema, layout));
  const shown = $derived(
    all.filter(({ keys }) => keys.some((key) => applies(key.name) || isSet(key))),
  );

  /** The switch "Writable" already shows that the direction is set. */
  const summarize = (keys: Key[]) =>
    keys
      .filter((key) => isSet(key) && key.name !== 'access')
      .filter(({ name, schema }) => valueAt(table, name) !== defaultOf(schema))
      .map(({ name }) => textsOf(`${path}.${name}`)[0])
      .join(', ');

  $effect(() => {
    const refused = problems.filter(({ isError }) => isError).map(({ path }) => pathInForm(path));
    const isRefused = ({ name }: Key) => refused.some((entry) => isUnder(`${path}.${name}`, entry));
    for (const { title, keys } of all) if (keys.some(isRefused)) isOpen[title] = true;
  });
</script>

{#if shown.length > 0}
  <div>
    <p class="caption">More settings</p>
    {#each shown as { title, keys } (title)}
      <details
        open={isOpen[title]}
        ontoggle={({ currentTarget }) => (isOpen[title] = currentTarget.open)}
      >
        <summary><b>{title}</b><span class="quiet small">{summarize(keys)}</span></summary>
        <!-- A group that was closed again keeps its fields, with any text that is not valid. -->
        {#if isOpen[title] !== undefined}
          <div class="content"><Fields {...edited} names={keys.map(({ name }) => name)} /></div>
        {/if}
      </details>
    {/each}
  </div>
{/if}

<style>
  .caption {
    margin: 6px 0 4px;
  }
  details {
    border-top: 1px solid var(--line);
  }
  summary {
    display: flex;
    align-items: center;
    gap: 12px;
    min-height: 36px;
    cursor: pointer;
  }
  summary::-webkit-details-marker {
    display: none;
  }
  summary::after {
    content: '';
    flex: none;
    width: 7px;
    height: 7px;
    margin-right: 6px;
    border: solid var(--ink2);
    border-width: 0 1.5px 1.5px 0;
    transform: translateY(-2px) rotate(45deg);
  }
  [open] > summary::after {
    transform: translateY(2px) rotate(225deg);
  }
  b {
    white-space: nowrap;
  }
  span {
    flex: 1;
    min-width: 0;
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  .content {
    padding: 2px 0 14px;
  }
  @media (max-width: 699px) {
    summary {
      min-height: 44px;
    }
  }
</style>
