<!-- A row of buttons for choosing one of a few options. -->
<script lang="ts" generics="Name extends string">
  interface Props {
    label: string;
    options: readonly { name: Name; text: string }[];
    chosen: Name;
    onchoose: (name: Name) => void;
  }
  let { label, options, chosen, onchoose }: Props = $props();
</script>

<div role="group" aria-label={label}>
  {#each options as { name, text } (name)}
    <button type="button" aria-pressed={name === chosen} onclick={() => onchoose(name)}>
      {text}
    </button>
  {/each}
</div>

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    width: fit-content;
    border-radius: var(--radius-small);
    background: var(--hover);
  }
  button {
    padding: 3px 9px;
    border-color: transparent;
    background: none;
    color: var(--ink2);
  }
  button:hover {
    color: var(--ink);
  }
  button[aria-pressed='true'] {
    background: var(--panel);
    border-color: var(--edge);
    color: var(--ink);
    font-weight: 600;
  }
</style>
