<!-- A ramp's progress and remaining time, with buttons to hold, resume or stop it. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { ANYWHERE } from '../../access/permissions';
  import { formatSetpoint, formatMeasured } from '../../command/entry';
  import { isSafe } from '../../command/flow';
  import { formatRate, rampProgress, rampControls } from '../../command/ramp';
  import { STEER_WAIT_MS, stopName, untilConfirmed } from '../../command/stop';
  import { formatUnit } from '../../format/number';
  import { formatClock, formatDuration } from '../../format/time';
  import { RampState, RampSteer } from '../../gen/labkeeper/v1/command_pb.js';
  import type { TagReading } from '../../gen/labkeeper/v1/tag_pb.js';
  import type { AppState } from '../../state/page.svelte';
  import OperationButton from '../parts/OperationButton.svelte';
  import { LiveTag } from '../parts/live.svelte';
  import { canOperate } from '../parts/phone';

  /** `beside` renders further buttons at the end of the row. */
  let {
    page,
    reading,
    beside,
  }: { page: AppState; reading: TagReading; beside?: Snippet | undefined } = $props();

  const tag = $derived(reading.tag);
  // svelte-ignore state_referenced_locally (`page` never changes)
  const live = new LiveTag(page, () => tag);
  const ramp = $derived(reading.ramp);
  const unit = $derived(formatUnit(reading.unit));
  const value = $derived(live.shown?.value ?? '—');
  const progress = $derived(ramp ? rampProgress(ramp, live.number) : NaN);
  const isToSafe = $derived(ramp?.target && isSafe(ramp.target, page.config.tagOf(tag)));
  /** A ramp to the safe value passes a hold. The node then still gives its remaining time. */
  const passesHold = $derived(isToSafe && ramp?.timeToTargetS !== undefined);
  const isStalled = $derived((reading.hold && !passesHold) || !reading.owner);
  const leftMs = $derived(isStalled ? NaN : (ramp?.timeToTargetS ?? NaN) * 1_000);
  const state = $derived.by(() => {
    if (ramp?.state === RampState.HELD) return `Paused${ramp.by ? ` by ${ramp.by}` : ''}`;
    if (ramp?.state === RampState.STOPPING) return 'Stopping';
    if (isStalled) return 'Stalled';
    return Number.isNaN(leftMs) ? 'Starting' : `${formatDuration(leftMs)} left`;
  });

  function steer(id: string, how: RampSteer) {
    if (how !== RampSteer.RESUME) page.commands.withdraw(tag);
    const request = { id, tag, how, actor: page.operator.actor, waitMsMax: STEER_WAIT_MS };
    return untilConfirmed(() => page.client.operations.steer(request));
  }
</script>

{#if ramp}
  <div class="ramp" data-testid="ramp">
    <div class="line">
      <span class="now">{value} <span class="quiet">{unit}</span></span>
      <span class="side">
        <b>{state}</b><br />
        <span class="quiet small">
          {formatRate(ramp.ratePerS, reading.unit)}{Number.isNaN(leftMs)
            ? ''
            : `, done at ${formatClock(page.site.ms + leftMs).slice(0, 5)}`}
        </span>
      </span>
    </div>
    <div class="way" role="img" aria-label="{value} of {formatSetpoint(ramp.target)} {unit}">
      {#if !Number.isNaN(progress)}<i style:width="{progress * 100}%"></i><b
          style:left="{progress * 100}%"
        ></b>{/if}
    </div>
    <div class="line quiet small">
      <span>{ramp.start ? `from ${formatMeasured(ramp.start, reading)}` : ''}</span><span>
        to {formatSetpoint(ramp.target)}
        {unit}
      </span>
    </div>
    {#if page.isOperable}<div class="actions">
        {#each rampControls(ramp).filter(({ how }) => how !== RampSteer.RESUME || canOperate(page)) as { how, text, isEnabled } (how)}
          <OperationButton
            {page}
            call="SteerRamp"
            on={how === RampSteer.RESUME ? tag : ANYWHERE}
            name={how === RampSteer.STOP ? stopName(tag) : `${text} ${tag}`}
            disabled={!isEnabled}
            needsLeader={how === RampSteer.RESUME}
            send={(id) => steer(id, how)}
          >
            {text}
          </OperationButton>
        {/each}
        <span class="beside">{@render beside?.()}</span>
      </div>{/if}
  </div>
{/if}

<style>
  .ramp {
    display: flex;
    flex-direction: column;
    gap: 4px;
  }
  .line {
    display: flex;
    justify-content: space-between;
    align-items: flex-end;
  }
  .now {
    font-size: 26px;
    line-height: 32px;
    font-weight: 700;
  }
  .now span {
    font-size: 13px;
    font-weight: 400;
  }
  .side {
    text-align: right;
  }
  .way {
    position: relative;
    height: 10px;
    margin: 3px 0;
    background: var(--track);
    forced-color-adjust: none;
  }
  .way > * {
    position: absolute;
    top: 0;
    bottom: 0;
    left: 0;
  }
  .way i {
    background: var(--normal);
  }
  .way b {
    top: -3px;
    bottom: -3px;
    width: 3px;
    margin-left: -1px;
    background: var(--pointer);
  }
  .beside {
    margin-left: auto;
  }
  .actions {
    display: flex;
    flex-wrap: wrap;
    gap: 8px;
  }
</style>
