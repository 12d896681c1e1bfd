<!--
  A search box that finds a tag by its path, title, description or device. The matches are listed
  below it while it has the focus.
-->
<script lang="ts">
  import { formatUnit } from '../../format/number';
  import type { AppState } from '../../state/page.svelte';
  import { searchTags } from './tag-search';

  interface Props {
    page: AppState;
    onpick: (tag: string) => void;
    /** Restricts the choice. It receives the tag's path. */
    filter?: ((tag: string) => boolean) | undefined;
    label?: string;
    /** Whether a typed pattern such as `cryo/*` can be picked itself. */
    acceptsGlobs?: boolean;
  }
  let { page, onpick, filter, label = 'Search for a tag', acceptsGlobs = false }: Props = $props();

  /** Maximum number of listed matches. The user can narrow the search. */
  const LISTED_MAX = 50;

  const id = $props.id();
  let text = $state('');
  let isOpen = $state(false);
  let index = $state(0);
  let list = $state<HTMLElement>();

  const found = $derived(isOpen ? searchTags(page.config.site, text) : []);
  const matches = $derived(found.filter(({ tag }) => filter?.(tag) ?? true));
  const glob = $derived(acceptsGlobs && /^[\w./*?-]+$/.test(text) && /[*?]/.test(text) ? text : '');
  const listed = $derived(
    glob ? [{ tag: glob, title: 'All tags that match', unit: '' }] : matches.slice(0, LISTED_MAX),
  );

  function pick(tag: string | undefined) {
    if (tag === undefined) return;
    [text, index, isOpen] = ['', 0, false];
    onpick(tag);
  }

  function onkeydown(event: KeyboardEvent) {
    if (event.key === 'Enter' && isOpen) pick(listed[index]?.tag);
    else if (event.key === 'Escape' && isOpen) [text, isOpen] = ['', false];
    else if (event.key === 'ArrowDown' || event.key === 'ArrowUp') {
      index = Math.max(
        0,
        Math.min(listed.length - 1, isOpen ? index + (event.key === 'ArrowDown' ? 1 : -1) : 0),
      );
      isOpen = true;
      list?.children[index]?.scrollIntoView({ block: 'nearest' });
    } else return;
    event.preventDefault();
    event.stopPropagation();
  }
</script>

<div class="picker">
  <input
    type="search"
    role="combobox"
    autocomplete="off"
    spellcheck="false"
    aria-label={label}
    aria-expanded={isOpen}
    aria-controls="{id}-list"
    aria-activedescendant={listed[index] ? `${id}-${index}` : undefined}
    placeholder="{label} …"
    bind:value={text}
    oninput={() => ([isOpen, index] = [true, 0])}
    onfocus={() => (isOpen = true)}
    onclick={() => (isOpen = true)}
    onblur={() => (isOpen = false)}
    {onkeydown}
  />
  <!-- A press in the list must not take the focus from the input. -->
  <ul
    id="{id}-list"
    role="listbox"
    aria-label="Matching tags"
    hidden={!isOpen}
    bind:this={list}
    onmousedown={(event) => event.preventDefault()}
  >
    {#each listed as { tag, title, unit }, i (tag)}
      <!-- svelte-ignore a11y_click_events_have_key_events (the input has the focus and handles the keys) -->
      <li id="{id}-{i}" role="option" aria-selected={i === index} onclick={() => pick(tag)}>
        <b>{title}</b> <span class="quiet">{formatUnit(unit)}</span>
        <div class="quiet small">{tag}</div>
      </li>
    {/each}
    {#if (!glob && matches.length > listed.length) || listed.length === 0}
      <li role="option" aria-selected="false" aria-disabled="true" class="quiet">
        {#if listed.length > 0}{matches.length - listed.length} more. Type to narrow the search.
        {:else}{page.config.site ? 'No tag matches.' : 'Loading …'}{/if}
      </li>
    {/if}
  </ul>
</div>

<style>
  .picker {
    position: relative;
    color: var(--ink);
  }
  input {
    width: 100%;
  }
  ul {
    max-height: 250px;
    margin-top: 4px;
    padding: 4px;
    overflow-y: auto;
    background: var(--panel);
    border: 1px solid var(--line);
    border-radius: 6px;
    position: absolute;
    z-index: 5;
    width: 100%;
    min-width: 220px;
    box-shadow: var(--shadow-raised);
  }
  li {
    padding: 4px 8px;
    border-radius: 4px;
    line-height: 18px;
    overflow-wrap: anywhere;
    cursor: pointer;
  }
  li:hover,
  li[aria-selected='true'] {
    background: var(--bg);
  }
  li[aria-selected='true'] {
    box-shadow: inset 3px 0 var(--ink);
  }
</style>
