<!--
  An empty state: an icon, a title that says what is missing, and an optional explanation with the
  next step.
-->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import Icon from './Icon.svelte';
  import type { IconName } from './icons';

  let {
    icon = 'info',
    title,
    children,
  }: { icon?: IconName; title: string; children?: Snippet } = $props();
</script>

<div>
  <span><Icon name={icon} size={22} /></span>
  <b>{title}</b>
  {@render children?.()}
</div>

<style>
  div {
    display: flex;
    flex-direction: column;
    align-items: center;
    gap: 8px;
    max-width: 520px;
    margin: auto;
    padding: 20px 12px;
    color: var(--ink2);
    text-align: center;
  }
  span {
    display: flex;
    padding: 11px;
    border-radius: 50%;
    background: var(--hover);
  }
  b {
    color: var(--ink);
    font-size: 14px;
  }
</style>
