<!-- A search box that finds a tag by its name, description or device, and adds it. -->
<script lang="ts">
  import { formatUnit } from '../../format/number';
  import type { Site } from '../../gen/labkeeper/v1/site_pb.js';
  import Path from '../parts/Path.svelte';
  import { type TagOption, searchTagOptions } from './tag-options';

  interface Props {
    choices: readonly TagOption[];
    site: Site | undefined;
    /** Whether the maximum number of tags is reached. */
    isFull: boolean;
    onadd: (tag: string) => void;
  }
  let { choices, site, isFull, onadd }: Props = $props();

  /** Maximum number of matches. The user can narrow the search. */
  const LISTED_MAX = 50;

  const idPrefix = $props.id();
  let text = $state('');
  let isOpen = $state(false);
  let activeIndex = $state(0);
  let list = $state<HTMLElement>();
  /** Whether Enter was pressed before the choices were loaded. */
  let isEnterPending = $state(false);

  const matches = $derived(
    isOpen ? searchTagOptions(choices, site, text).slice(0, LISTED_MAX) : [],
  );

  $effect(() => {
    if (!isEnterPending || choices.length === 0) return;
    isEnterPending = false;
    add(matches[activeIndex]);
  });

  function add(choice: TagOption | undefined) {
    if (!choice) return;
    onadd(choice.tag);
    [text, activeIndex, isOpen] = ['', 0, false];
  }

  function onKey(event: KeyboardEvent) {
    if (event.key === 'Enter') {
      isEnterPending = choices.length === 0;
      add(matches[activeIndex]);
    } else if (event.key === 'Escape') [text, isOpen] = ['', false];
    else if (event.key === 'ArrowDown' || event.key === 'ArrowUp') {
      const next = isOpen ? activeIndex + (event.key === 'ArrowDown' ? 1 : -1) : 0;
      isOpen = true;
      activeIndex = Math.max(0, Math.min(matches.length - 1, next));
      list?.children[activeIndex]?.scrollIntoView({ block: 'nearest' });
    } else return;
    event.preventDefault();
  }
</script>

<div class="search">
  <input
    type="search"
    role="combobox"
    autocomplete="off"
    spellcheck="false"
    aria-label="Add a tag"
    aria-expanded={isOpen}
    aria-controls="{idPrefix}-list"
    aria-activedescendant={matches.length > 0 ? `${idPrefix}-${activeIndex}` : undefined}
    placeholder={isFull ? 'The limit is ten tags' : 'Add a tag'}
    disabled={isFull}
    bind:value={text}
    oninput={() => ([isOpen, activeIndex, isEnterPending] = [true, 0, false])}
    onfocus={() => (isOpen = true)}
    onblur={() => (isOpen = false)}
    onkeydown={onKey}
  />
  <ul
    id="{idPrefix}-list"
    role="listbox"
    aria-label="Matching tags"
    hidden={!isOpen}
    bind:this={list}
  >
    {#each matches as choice, i (choice.tag)}
      <!-- svelte-ignore a11y_click_events_have_key_events (the input above has the focus and handles the keys) -->
      <li
        id="{idPrefix}-{i}"
        role="option"
        aria-selected={i === activeIndex}
        onpointerdown={(event) => event.preventDefault()}
        onclick={() => add(choice)}
      >
        <b>{choice.title}</b>
        <span class="quiet">
          {[choice.description, formatUnit(choice.unit)].filter(Boolean).join(', ')}
        </span>
        <div class="quiet small"><Path path={choice.tag} /></div>
      </li>
    {:else}
      <li role="option" aria-selected="false" aria-disabled="true">
        {choices.length === 0 ? 'Not loaded yet.' : 'No tag matches.'}
      </li>
    {/each}
  </ul>
</div>

<style>
  .search {
    position: relative;
    flex: 1 1 120px;
    max-width: 200px;
  }
  input {
    width: 100%;
  }
  ul {
    position: absolute;
    z-index: 5;
    left: 0;
    width: min(420px, calc(100vw - 24px));
    max-height: 300px;
    overflow-y: auto;
    background: var(--panel);
    border: 1px solid var(--line);
    border-radius: var(--radius-small);
    box-shadow: var(--shadow-raised);
  }
  li {
    padding: 4px 10px;
    border-bottom: 1px solid var(--track);
    cursor: default;
  }
  li:hover,
  li[aria-selected='true'] {
    background: var(--bg);
  }
  li[aria-selected='true'] {
    box-shadow: inset 4px 0 var(--ink);
  }
  @media (max-width: 699px) {
    .search {
      max-width: none;
    }
    li {
      padding: 8px 10px;
    }
  }
</style>
