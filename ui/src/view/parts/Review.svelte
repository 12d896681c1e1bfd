<!--
  A confirmation form that describes an operation. It asks for a reason, and for the user's name if
  it is unknown. Enter alone does not confirm.
-->
<script lang="ts">
  import type { ComponentProps, Snippet } from 'svelte';
  import { actionOf, REVIEW } from '../keys';
  import ReasonFields from '../setpoint/ReasonFields.svelte';
  import OperationButton from './OperationButton.svelte';

  interface Props extends Pick<
    ComponentProps<typeof OperationButton>,
    'page' | 'call' | 'on' | 'noRetry' | 'needsLeader'
  > {
    /** The operation, such as "Drain lab-a". */
    title: string;
    /** Whether the operation is possible, as far as the UI knows. */
    canConfirm?: boolean;
    /** Whether the site records the user and the reason. */
    needsName?: boolean;
    hasReasonField?: boolean;
    cancelText?: string;
    send: (id: string, reason: string) => Promise<unknown>;
    /** Called after success or cancellation. */
    onclose: () => void;
    /** A description of the effect. */
    children: Snippet;
  }
  let {
    page,
    title,
    canConfirm = true,
    needsName = true,
    hasReasonField = true,
    cancelText = 'Cancel',
    send,
    onclose,
    children,
    ...buttonProps
  }: Props = $props();

  const idPrefix = $props.id();
  let section = $state<HTMLElement>();
  let fields = $state<ReasonFields>();
  let button = $state<OperationButton>();
  let reason = $state('');

  /** The name is unique to this form, so each review is a separate operation. */
  const name = $derived(`${title} ${idPrefix}`);
  /**
   * A pending request is retried with the form's content and cannot be withdrawn, so the form can
   * be neither changed nor cancelled.
   */
  const isPending = $derived(page.operations.all.get(name)?.isPending === true);

  // Restore the focus on close, for users who opened the form with the keyboard.
  $effect(() => {
    const before = document.activeElement;
    (section?.querySelector('input') ?? section)?.focus();
    return () => before instanceof HTMLElement && before.focus();
  });

  function submit(id: string) {
    fields?.saveName();
    return send(id, reason.trim());
  }

  function onkeydown(event: KeyboardEvent) {
    const key = actionOf(event, REVIEW);
    if (!key) return;
    event.preventDefault();
    if (key === 'confirm') void button?.run();
    // Only the button discards a typed reason.
    else if (!isPending && reason.trim() === '') onclose();
  }
</script>

<!-- svelte-ignore a11y_no_noninteractive_element_interactions (key events bubble up from the fields and buttons) -->
<section class="card" aria-label={title} tabindex="-1" bind:this={section} {onkeydown}>
  <h2>{title}?</h2>
  <div class="description" inert={isPending}>{@render children()}</div>
  {#if needsName}
    <div class="fields">
      <ReasonFields
        {page}
        reason={hasReasonField ? reason : undefined}
        onreason={(text) => (reason = text)}
        bind:this={fields}
      />
    </div>
  {/if}
  <div class="buttons">
    <OperationButton
      {page}
      {name}
      send={submit}
      ondone={onclose}
      disabled={!canConfirm}
      primary
      {...buttonProps}
      bind:this={button}
    >
      {title}
    </OperationButton>
    <button disabled={isPending} onclick={onclose}>{cancelText}</button>
  </div>
</section>

<style>
  section {
    display: flex;
    flex-direction: column;
    gap: 8px;
    border-color: var(--ink2);
  }
  .fields {
    display: grid;
    grid-template-columns: max-content minmax(0, 360px);
    align-items: center;
    gap: 6px 10px;
  }
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: 8px;
  }
</style>
