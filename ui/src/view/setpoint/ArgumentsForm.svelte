<!-- The form for the named arguments of an action. Enter only opens the review. -->
<script lang="ts">
  import { argumentFields } from '../../command/argument-fields';
  import { edit, type Flow, review } from '../../command/flow';
  import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import ParameterField from '../parts/ParameterField.svelte';

  interface Props {
    page: AppState;
    reading: TagReading;
    flow: Extract<Flow, { stage: 'editing' }>;
    /** Focuses the panel, after the focused element has been removed. */
    keepFocus: () => Promise<void>;
  }
  let { page, reading, flow, keepFocus }: Props = $props();

  const fields = $derived(argumentFields(reading, flow));
  const help = $derived(`${reading.description}\n${flow.config?.action?.help ?? ''}`.trim());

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
  {#if help}<p class="help quiet">{help}</p>{/if}
  <div class="fields">
    {#each fields as field (field.name)}
      <ParameterField
        {...field}
        problem={flow.problem ? field.problem : ''}
        oninput={(text) =>
          set(edit(flow, { argumentTexts: new Map(flow.argumentTexts).set(field.name, text) }))}
      />
    {/each}
  </div>
  {#if flow.signature.length === 0}
    <p class="quiet small">An empty field uses the driver’s default.</p>
  {/if}
  {#if flow.problem && !fields.some(({ problem }) => problem)}
    <p class="error-text" role="alert">{flow.problem}</p>
  {/if}
  <div class="toolbar">
    <button class="primary" type="submit">Review</button>
    <button type="button" onclick={() => leaveWith(undefined)}>Cancel</button>
  </div>
</form>

<style>
  form,
  .fields {
    display: grid;
    gap: 8px;
  }
  .fields {
    grid-template-columns: repeat(auto-fill, minmax(min(100%, 200px), 1fr));
    align-items: start;
    overflow-wrap: anywhere;
  }
  .help {
    white-space: pre-line;
  }
</style>
