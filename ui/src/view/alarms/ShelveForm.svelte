<!--
  A form to shelve an alarm for a time that its class allows, or to take it out of service until a
  user returns it. Both need a reason.
-->
<script lang="ts">
  import { parseNumber } from '../../format/parse-number';
  import { formatDuration } from '../../format/time';
  import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
  import type { Alarm } from '../../gen/labkeeper/v1/site_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import GuardedButton from '../parts/GuardedButton.svelte';
  import Tabs from '../parts/Tabs.svelte';
  import { formatMinute, maxShelveMs, msOf } from './describe';

  interface Props {
    page: AppState;
    alarm: AlarmStatus;
    config: Alarm | undefined;
    isBusy: boolean;
  }
  let { page, alarm, config, isBusy }: Props = $props();

  const MINUTE = 60_000;
  /** Shelving for longer than this needs the permission to take an alarm out of service. */
  const SHIFT_MINUTES = 480;
  const DURATIONS = [
    { name: '15', text: '15 min' },
    { name: '60', text: '1 h' },
    { name: '480', text: '8 h' },
  ];
  const CUSTOM = { name: 'custom', text: 'Other' };

  let reasonInput = $state<HTMLInputElement>();
  let duration = $state('15');
  let customMinutes = $state('30');
  let reason = $state('');

  const maxMs = $derived(maxShelveMs(config, page.config.site?.classes ?? {}));
  const durationOptions = $derived([
    ...DURATIONS.filter(({ name }) => Number(name) * MINUTE <= maxMs),
    CUSTOM,
  ]);
  const minutes = $derived(parseNumber(duration === CUSTOM.name ? customMinutes : duration).number);
  const isValid = $derived(minutes > 0 && minutes * MINUTE <= maxMs);
  const hasReason = $derived(reason.trim() !== '');

  export function focus(): void {
    reasonInput?.focus();
  }

  async function shelve() {
    const untilMs = page.site.live() + minutes * MINUTE;
    const request = {
      actor: page.operator.actor,
      reason,
      untilUnixNs: BigInt(Math.floor(untilMs)) * 1_000_000n,
    };
    if (await page.alarms.act('shelve', alarm.alarm, request)) reason = '';
  }
</script>

{#if alarm.shelf}
  <p data-testid="shelf">
    <b>{alarm.shelf.by}</b> has shelved it until {formatMinute(
      msOf(alarm.shelf.untilUnixNs),
      page.site.ms,
    )}: {alarm.shelf.reason}. Shelving it again replaces that.
  </p>
{/if}
<div>
  {#if maxMs > 0}
    <span>Shelve for</span>
    <Tabs
      label="Shelve for"
      options={durationOptions}
      chosen={duration}
      onchoose={(name) => (duration = name)}
    />
    {#if duration === CUSTOM.name}
      <label>
        <input class="own" aria-label="Minutes" inputmode="numeric" bind:value={customMinutes} /> min
      </label>
    {/if}
  {/if}
  <input
    class="reason"
    aria-label="Reason"
    placeholder="Reason (required)"
    bind:this={reasonInput}
    bind:value={reason}
    onkeydown={({ key, isComposing }) =>
      key === 'Enter' && !isComposing && hasReason && isValid && !isBusy && void shelve()}
  />
  {#if maxMs > 0}
    <GuardedButton
      {page}
      call={minutes > SHIFT_MINUTES ? 'TakeAlarmOutOfService' : 'ShelveAlarm'}
      on={alarm.alarm}
      disabled={isBusy || !hasReason || !isValid}
      onclick={() => void shelve()}
    >
      Shelve{isValid ? ` until ${formatMinute(page.site.ms + minutes * MINUTE, page.site.ms)}` : ''}
    </GuardedButton>
  {/if}
  <GuardedButton
    {page}
    call="TakeAlarmOutOfService"
    on={alarm.alarm}
    disabled={isBusy || !hasReason}
    onclick={() =>
      void page.alarms.act('out-of-service', alarm.alarm, { actor: page.operator.actor, reason })}
  >
    Out of service
  </GuardedButton>
</div>
<p class="quiet small">
  {#if maxMs > 0}It can be shelved for at most {formatDuration(maxMs)}.{:else}This alarm’s class
    does not allow shelving.{/if}
</p>

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 6px 10px;
    margin-top: 10px;
  }
  div :global(button) {
    min-height: 28px;
  }
  .reason {
    flex: 1 1 150px;
  }
  .own {
    width: 56px;
  }
</style>
