<!--
  A field for a date and a time in the chosen zone. It asks which time is meant if the clocks go
  back, and refuses a skipped time.
-->
<script lang="ts">
  import { formatLocalInput, localTimeCandidates, zoneLabel } from '../../format/time';

  interface Props {
    /** The accessible name. */
    label: string;
    id?: string;
    /** Unix time in ms. */
    value: number | undefined;
    max?: number | undefined;
    required?: boolean;
    /** Receives undefined while the field is empty or its time does not exist. */
    onchange: (unixMs: number | undefined) => void;
  }

  const SKIPPED = 'The clocks skip this time. Choose another.';

  const { label, id, value, max, required = false, onchange }: Props = $props();
  /** The typed text while it is a time that the clocks skip. */
  let skipped = $state('');
  const text = $derived(value === undefined ? skipped : formatLocalInput(value));
  const candidates = $derived(localTimeCandidates(text));

  function oninput({ currentTarget: input }: { currentTarget: HTMLInputElement }) {
    const [time] = localTimeCandidates(input.value);
    skipped = time === undefined ? input.value : '';
    input.setCustomValidity(skipped && SKIPPED);
    onchange(time);
  }
</script>

<span>
  <input
    {id}
    type="datetime-local"
    step="1"
    aria-label={label}
    value={text}
    max={max === undefined ? undefined : formatLocalInput(max)}
    {required}
    {oninput}
  />
  {#if candidates.length > 1}
    <select
      aria-label="This time occurs twice"
      onchange={(event) => onchange(Number(event.currentTarget.value))}
    >
      {#each candidates as time, index (time)}
        <option value={time} selected={Math.abs(time - (value ?? 0)) < 1_000}>
          {zoneLabel(time)} ({index ? 'second' : 'first'})
        </option>
      {/each}
    </select>
  {:else}
    {zoneLabel(value)}
  {/if}
  {#if skipped}<span role="alert">{SKIPPED}</span>{/if}
</span>

<style>
  span {
    display: inline-flex;
    flex-wrap: wrap;
    gap: 6px;
    align-items: center;
  }
</style>
