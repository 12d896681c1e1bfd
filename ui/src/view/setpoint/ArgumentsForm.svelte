<!-- The form for the named arguments of an action. Enter only opens the review. -->
<script lang="ts">
  import { edit, type Flow, review } from '../../command/flow';
  import type { AppState } from '../../state/page.svelte';

  interface Props {
    page: AppState;
    flow: Extract<Flow, { stage: 'editing' }>;
    /** Focuses the panel, after the focused element has been removed. */
    keepFocus: () => Promise<void>;
  }
  let { page, flow, keepFocus }: Props = $props();

  const set = (next: Flow | undefined) => page.commands.setFlow(flow.tag, next);

  async function leaveWith(next: Flow | undefined) {
    set(next);
    if (next?.stage !== 'editing') await keepFocus();
  }

  function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    void leaveWith(review(flow));
  }
</script>

<form {onsubmit} autocomplete="off">
  <div class="fields">
    {#each flow.argumentTexts as [name, text] (name)}
      <label class="form-field">
        {name}
        <input
          data-entry
          spellcheck="false"
          value={text}
          oninput={(event) =>
            set(
              edit(flow, {
                argumentTexts: new Map(flow.argumentTexts).set(name, event.currentTarget.value),
              }),
            )}
        />
      </label>
    {/each}
  </div>
  <p class="quiet small">An empty field uses the driver’s default.</p>
  {#if flow.problem}<p class="error-text" role="alert">{flow.problem}</p>{/if}
  <div class="toolbar">
    <button class="primary" type="submit">Review</button>
    <button type="button" onclick={() => leaveWith(undefined)}>Discard</button>
  </div>
</form>

<style>
  form,
  .fields {
    display: grid;
    gap: 8px;
  }
  .fields {
    grid-template-columns: repeat(auto-fill, minmax(130px, 1fr));
    overflow-wrap: anywhere;
  }
</style>
