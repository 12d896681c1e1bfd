<!-- A button that runs an operation once, and shows its error. -->
<script lang="ts">
  import type { ComponentProps, Snippet } from 'svelte';
  import { NOT_SENT } from '../../command/submit';
  import GuardedButton from './GuardedButton.svelte';

  interface Props extends Pick<
    ComponentProps<typeof GuardedButton>,
    'page' | 'call' | 'on' | 'appears'
  > {
    /** The action and its target. Buttons with the same name share one operation. */
    name: string;
    /** Sends the request with the given id. */
    send: (id: string) => Promise<unknown>;
    ondone?: () => void;
    disabled?: boolean;
    /** Set if the request has no id. It is then not retried. */
    noRetry?: boolean;
    /** Whether a click is reported as not sent while the site has no leader and no election. */
    needsLeader?: boolean;
    primary?: boolean;
    children: Snippet;
  }
  let {
    page,
    call,
    on,
    appears = false,
    name,
    send,
    ondone,
    disabled = false,
    noRetry = false,
    needsLeader = true,
    primary = false,
    children,
  }: Props = $props();

  const op = $derived(page.operations.all.get(name));
  /** The operation that the last click could not send. */
  let unsent = $state<string>();
  const error = $derived(unsent === name ? NOT_SENT : op?.error);
  const isDisabled = $derived(disabled || op?.isPending === true);

  /** Runs the operation, like a click on the button. */
  export async function run(): Promise<void> {
    if (isDisabled) return;
    unsent = needsLeader && !page.site.canSend() ? name : undefined;
    if (unsent === undefined && (await page.operations.run(name, send, noRetry))) ondone?.();
  }
</script>

<GuardedButton
  {page}
  {call}
  {on}
  {primary}
  {appears}
  target={name}
  disabled={isDisabled}
  onclick={run}
  {children}
/>
{#if error}
  <span class="error" role="alert">{error.code} {error.message} {error.remedy}</span>
{/if}

<style>
  .error {
    flex: 1 1 12em;
    padding-left: 8px;
    border-left: 4px solid var(--p2);
    overflow-wrap: anywhere;
  }
</style>
