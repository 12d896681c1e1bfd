<!-- A deed in words before it is done: with a reason, and with a name that is asked for once. Enter alone does nothing. -->
<script lang="ts">
  import type { ComponentProps, Snippet } from 'svelte';
  import { deedOf, REVIEW } from '../keys';
  import WhyAndWho from '../setpoint/WhyAndWho.svelte';
  import Deed from './Deed.svelte';

  interface Props extends Pick<ComponentProps<typeof Deed>, 'page' | 'call' | 'isOnce' | 'needsLeader'> {
    /** What is to be done: "Drain lab-a". */
    title: string;
    /** Whether it can be done at all, as far as is known. */
    isPossible?: boolean;
    /** Whether the site keeps who does it, and why. */
    takesName?: boolean;
    takesReason?: boolean;
    hand: (id: string, reason: string) => Promise<unknown>;
    /** It is done, or was left. */
    onclose: () => void;
    /** What will happen. */
    children: Snippet;
  }
  let { page, title, isPossible = true, takesName = true, takesReason = true, hand, onclose, children, ...how }: Props = $props();

  const own = $props.id();
  let box = $state<HTMLElement>();
  let who = $state<WhyAndWho>();
  let deed = $state<Deed>();
  let reason = $state('');

  // The focus goes where it came from: the button that led here may have been reached by key.
  $effect(() => {
    const before = document.activeElement;
    (box?.querySelector('input') ?? box)?.focus();
    return () => before instanceof HTMLElement && before.focus();
  });

  function confirmed(id: string) {
    who?.keepName();
    return hand(id, reason.trim());
  }

  function onkeydown(event: KeyboardEvent) {
    const key = deedOf(event, REVIEW);
    if (!key) return;
    event.preventDefault();
    if (key === 'confirm') void deed?.run();
    else onclose();
  }
</script>

<!-- svelte-ignore a11y_no_noninteractive_element_interactions (its fields and buttons have the focus; the keys count for all of them) -->
<section class="card" aria-label={title} tabindex="-1" bind:this={box} {onkeydown}>
  <h2>{title}?</h2>
  <div class="words">{@render children()}</div>
  {#if takesName}
    <div class="fields">
      <WhyAndWho {page} reason={takesReason ? reason : undefined} onreason={(text) => (reason = text)} bind:this={who} />
    </div>
  {/if}
  <div class="buttons">
    <!-- Each time that it is looked at, it is another deed. -->
    <Deed {page} name="{title} {own}" hand={confirmed} ondone={onclose} disabled={!isPossible} primary {...how} bind:this={deed}
      >{title}</Deed
    >
    <button onclick={onclose}>Leave it</button>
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
